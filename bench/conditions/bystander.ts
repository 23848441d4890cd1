// A client that writes while the crowd reconnects. It has its own process, because the crowd's is too busy to time it.
import { setTimeout as sleep } from 'node:timers/promises'
import { ETCD_KV } from '../clusters/node.ts'
import { type ClientCertificates, UnaryClient } from '../clusters/unary.ts'
import { timed } from './timing.ts'

export interface BystanderPut {
  readonly ms: number
  readonly hasFailed: boolean
}

const INTERVAL_MS = 50

const [address, tls] = process.argv.slice(2)
const client = new UnaryClient(address!, JSON.parse(tls!) as ClientCertificates)

async function put(): Promise<void> {
  let hasFailed = false
  const ms = await timed(() =>
    client.call(ETCD_KV.Put!, { key: Buffer.from('bystander') }).catch(() => (hasFailed = true)),
  )
  process.send!({ ms, hasFailed } satisfies BystanderPut)
}

// Any message ends the run, once the puts in flight have been reported.
const stop = new AbortController()
process.once('message', () => stop.abort()).once('disconnect', () => process.exit())

await put()
const puts: Promise<void>[] = []
do {
  puts.push(put())
  await sleep(INTERVAL_MS)
} while (!stop.signal.aborted)
await Promise.all(puts)
process.disconnect!()
