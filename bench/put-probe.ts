// Times a small put again and again, in a process of its own. In the benchmark's process, the time would include the waits
// for that process's other work.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { DialedConnection } from '../src/rpc/dialed-connection.ts'
import { put } from './watch-clients.ts'

const KEY = Buffer.from('unwatched')
const PAUSE_MS = 10

/** Runs `work`, and returns the longest time of a put meanwhile, in milliseconds. */
export async function slowestPutDuring(
  address: string,
  path: string,
  work: () => Promise<void>,
): Promise<number> {
  const child = fork(new URL(import.meta.url), [address, path])
  const failed = once(child, 'exit').then(() => Promise.reject(new Error('the puts have failed')))
  const next = async (): Promise<number> =>
    (await Promise.race([once(child, 'message'), failed]))[0] as number
  try {
    await next()
    await work()
    child.send('stop')
    return await next()
  } finally {
    child.kill()
  }
}

/** Reports when it has connected, and the result when it is told to stop. */
async function probe(address: string, path: string): Promise<void> {
  const connection = new DialedConnection(address, { windowBytes: 2 ** 20 })
  const stop = new AbortController()
  process.once('message', () => stop.abort()).once('disconnect', () => process.exit())
  await put(connection, path, KEY, KEY)
  process.send!(0)
  let slowestMs = 0
  while (!stop.signal.aborted) {
    const sentAt = performance.now()
    await put(connection, path, KEY, KEY)
    slowestMs = Math.max(slowestMs, performance.now() - sentAt)
    await sleep(PAUSE_MS)
  }
  process.send!(slowestMs)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) await probe(process.argv[2]!, process.argv[3]!)
