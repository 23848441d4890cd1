import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { BalsaClient, BalsaError, TimeoutError } from '../../src/index.ts'
import { Dice } from '../sim/engine/dice.ts'
import { type Answer, LOCKS, type News, type Part, TTL_MS } from './messages.ts'
import { now } from './tenures.ts'

/**
 * A participant process. It concurrently contends for every lock, campaigns in the election and runs jobs, and may be
 * killed or paused at any time. It reports what it believes it holds, and exits on the first message.
 */

/**
 * How often to check for a stall, and the delay that counts as one. Leases reserve a tenth of their TTL for stalls.
 */
const LOOK_MS = 20
const STALL_MS = TTL_MS / 20

/** Shortens the recipe's leases, which would otherwise last ten seconds. */
class PromptClient extends BalsaClient {
  override lease(options: Parameters<BalsaClient['lease']>[0]): ReturnType<BalsaClient['lease']> {
    return super.lease({ ...options, ttlMs: TTL_MS })
  }
}

interface JobQueue {
  readonly work: (
    client: BalsaClient,
    doJob: (job: string, signal: AbortSignal) => Promise<void>,
    stop: AbortSignal,
  ) => Promise<void>
}

const { name, seed, endpoints, recipes } = JSON.parse(process.argv[2]!) as Part
const { work } = (await import(pathToFileURL(join(recipes, 'Job queue.ts')).href)) as JobQueue
const dice = Dice.of(seed, name)
const client = new PromptClient({ endpoints })
const stop = new AbortController()
const visits = new Map<number, (value: number | undefined) => void>()
let lastId = 0

function tell(news: News): void {
  // The campaign may have exited already.
  if (process.connected) process.send!(news)
}

/** Reads or writes a register in the campaign process. Resolves to undefined if the token is refused. */
function visit(register: string, token: number, value?: number): Promise<number | undefined> {
  const id = ++lastId
  tell({ type: 'visit', id, register, token, at: now(), ...(value !== undefined && { value }) })
  return new Promise((resolve) => visits.set(id, resolve))
}

/** Reports a resource as held until the returned function is called or the signal is aborted. */
function has(resource: string, signal: AbortSignal, token?: number): () => void {
  const tenure = ++lastId
  tell({ type: 'has', tenure, resource, token, at: now() })
  const left = (taken: boolean): void => {
    signal.removeEventListener('abort', lost)
    tell({ type: 'left', tenure, at: now(), taken })
  }
  // If the lease was not renewed in time, the client noticed the loss itself.
  const lost = (): void => left(!(signal.reason instanceof TimeoutError))
  signal.addEventListener('abort', lost)
  if (signal.aborted) lost()
  return () => {
    if (!signal.aborted) left(false)
  }
}

/** Sleeps, but returns early on shutdown. */
async function pass(ms: number): Promise<void> {
  await sleep(ms, undefined, { signal: stop.signal }).catch(() => {})
}

/** Repeats a task, even while the cluster is unavailable. */
async function again(what: () => Promise<void>): Promise<void> {
  while (!stop.signal.aborted) {
    try {
      await what()
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
      await pass(100)
    }
  }
}

/** Increments a register under its lock. This is usually quick, but sometimes outlasts the lease's TTL. */
async function count(register: string): Promise<void> {
  const lock = await client.lock(`locks/${register}`, { ttlMs: TTL_MS, signal: stop.signal })
  const left = has(register, lock.signal, lock.token)
  const value = await visit(register, lock.token)
  await pass(dice.chance(0.05) ? dice.between(TTL_MS, 3 * TTL_MS) : dice.between(10, 200))
  if (value !== undefined && !lock.signal.aborted) await visit(register, lock.token, value + 1)
  left()
  await lock.release()
}

/** Leads long enough to span several Raft leader changes. */
async function lead(): Promise<void> {
  const options = { value: name, ttlMs: TTL_MS, signal: stop.signal }
  const leadership = await client.elect('election', options)
  const left = has('election', leadership.signal, leadership.token)
  await pass(dice.exponential(2 * TTL_MS))
  left()
  await leadership.resign()
}

async function doJob(job: string, signal: AbortSignal): Promise<void> {
  const left = has(`job ${job}`, signal)
  await sleep(dice.between(50, 500))
  if (signal.aborted) return
  left()
  tell({ type: 'done', job })
}

let looked = now()
setInterval(() => {
  const from = looked
  looked = now()
  if (looked - from > LOOK_MS + STALL_MS) tell({ type: 'stalled', from, until: looked })
}, LOOK_MS)

process.on('message', (answer: Answer | 'stop') => {
  if (answer === 'stop') return stop.abort()
  visits.get(answer.id)!(answer.value)
  visits.delete(answer.id)
})
process.on('disconnect', () => process.exit())

const locks = Array.from({ length: LOCKS }, (_, i) => `register ${i + 1}`)
await Promise.all([
  ...locks.map((register) => again(() => count(register))),
  again(lead),
  again(() => work(client, doJob, stop.signal)),
])
await client.close()
process.disconnect()
