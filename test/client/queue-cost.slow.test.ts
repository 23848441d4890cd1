import assert from 'node:assert/strict'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { Socket } from 'node:net'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/index.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'
import { DAY_MS } from '../../src/common/units.ts'

/** Takes a place in the queue `q`, and keeps its turn until `hold` resolves. */
type Caller = (client: BalsaClient, hold: () => Promise<void>) => Promise<unknown>

const LONG = { ttlMs: 600_000 }

const CALLERS: Record<string, Caller> = {
  'a lock': (client, hold) => client.lock('q', hold, LONG),
  'a reader': (client, hold) => client.lock('q', hold, { ...LONG, mode: 'shared' }),
  'a semaphore': (client, hold) => client.lock('q', hold, { ...LONG, permits: 3 }),
  'a job': (client, hold) => client.runOnce('q', hold, { rememberMs: DAY_MS, ...LONG }),
  'an election': async (client, hold) => {
    await using _ = await client.elect('q', LONG)
    await hold()
  },
}

/** The bytes that each of so many callers downloads, if all join the queue before the first leaves. */
async function bytesPerCaller(caller: Caller, count: number): Promise<number> {
  await using node = await startLiveNode()
  await using observer = new BalsaClient({ endpoints: [node.clientAddress] })
  const size = () => observer.count({ prefix: 'app/q/' })
  await size()
  const sockets: Socket[] = []
  const onSocket = (message: unknown) => void sockets.push((message as { socket: Socket }).socket)
  subscribe('net.client.socket', onSocket)
  try {
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    let open!: () => void
    const gate = new Promise<void>((resolve) => (open = resolve))
    const calls: Promise<unknown>[] = []
    while (calls.length < count) {
      for (let i = 0; i < 10; i++) calls.push(caller(client.namespace('app/'), () => gate))
      await until('the callers have joined', async () => (await size()) >= calls.length)
    }
    open()
    await Promise.all(calls)
    return sockets.reduce((sum, { bytesRead }) => sum + bytesRead, 0) / count
  } finally {
    unsubscribe('net.client.socket', onSocket)
  }
}

describe('joining a queue and getting a turn', () => {
  for (const [name, caller] of Object.entries(CALLERS))
    it(`costs ${name} the same bytes at ten times the length`, async () => {
      const [few, many] = [await bytesPerCaller(caller, 40), await bytesPerCaller(caller, 400)]
      assert.ok(few > 100 && many < 2 * few, `${few} bytes each among 40, and ${many} among 400`)
    })
})

describe('a waiter of a semaphore', () => {
  for (const permits of [3, 130])
    it(`gets its turn when any of ${permits} holders leaves`, async () => {
      await using node = await startLiveNode()
      await using client = new BalsaClient({ endpoints: [node.clientAddress] })
      const take = () => client.namespace('app/').lock('q', { ...LONG, permits, waitMs: 10_000 })
      const holders = await Promise.all(Array.from({ length: permits }, take))
      for (const leaving of [holders[1]!, holders[0]!, holders.at(-1)!]) {
        const waiting = take()
        await until('it has joined', async () => (await client.count({ prefix: 'app/q/' })) > permits)
        await leaving.release()
        await waiting
      }
    })
})
