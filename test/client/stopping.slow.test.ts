import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { after, before, describe, it } from 'node:test'
import { BalsaClient, type Lock, type LockOptions } from '../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'
import { DAY_MS } from '../../src/common/units.ts'

let node: LiveNode
let other: BalsaClient
const connect = (options = {}) => new BalsaClient({ endpoints: [node.clientAddress], ...options })

before(async () => {
  await allFeatures([(node = await startLiveNode())])
  other = connect()
})
after(async () => {
  await other.close()
  await node.stop()
})

type Task = (held: Pick<Lock, 'signal'> & Partial<Lock>) => unknown
type Call = (client: BalsaClient, name: string, task: Task, options: LockOptions) => Promise<unknown>

/** Every call that runs a task while it holds the lock `name`. */
const CALLS: Record<string, Call> = {
  lock: (client, name, task, options) => client.lock(name, task, options),
  runOnce: (client, name, task, options) => client.runOnce(name, task, { rememberMs: DAY_MS, ...options }),
  'runOnce with a lock': (client, lock, task, options) =>
    client.runOnce(`${lock}!`, task, { rememberMs: DAY_MS, ...options, lock }),
  lead: (client, name, task, options) => client.lead(name, task, options),
}

describe('a task that is told to stop', { concurrency: true }, () => {
  for (const [method, call] of Object.entries(CALLS))
    for (const way of ['close', 'stopSignal'])
      for (const finishes of method === 'lead' ? [false] : [false, true]) {
        const name = `${method}, by ${way}, ${finishes ? 'finishes' : 'stops'}`
        it(`keeps its lock until it ends: ${name}`, async () => {
          await using client = connect()
          const stop = new AbortController()
          const task: Task = async ({ signal, markFinished }) => {
            if (way === 'close') {
              await client.close()
              await assert.rejects(client.get('a'), { code: 'ABORTED' })
            } else stop.abort()
            const isHeld = await other.lock(name, { waitMs: 0 }).catch(({ code }) => code === 'LOCKED')
            seen.push(signal.aborted, isHeld)
            if (finishes) markFinished!()
            return 'result'
          }
          const seen: unknown[] = []
          const outcome = call(client, name, task, { stopSignal: stop.signal })
          if (finishes || method === 'lead') await outcome
          else await assert.rejects(outcome, { name: 'TaskStoppedError', ran: true, result: 'result' })
          assert.deepEqual(seen, [true, true])
          assert.equal(await other.leaderOf(name), undefined)
          const records = await other.getMany([`${name}/done`, `${name}!/done`])
          assert.equal(records.some(Boolean), finishes && method !== 'lock')
        })
      }

  it('has its lease renewed after close, unlike the other leases', async () => {
    const events = new EventEmitter()
    const client = connect({ hooks: { onEnd: ({ name }: { name: string }) => void events.emit(name) } })
    const lease = await client.lease({ ttlMs: 60_000 })
    const task = async ({ markFinished }: Lock) => {
      await client.close()
      await once(events, 'renewLeases')
      markFinished()
      return other.leases({ ids: [lease.id] })
    }
    assert.deepEqual(await client.lock('renewed', task, { ttlMs: 4000 }), [])
  })

  it('is not stopped by the signal that limits its wait', async () => {
    for (const method of ['lock', 'runOnce', 'runOnce with a lock']) {
      const wait = new AbortController()
      const task: Task = ({ signal }) => (wait.abort(), assert.equal(signal.aborted, false))
      await CALLS[method]!(other, `wait ${method}`, task, { signal: wait.signal })
    }
  })
})

describe('a waiter', { concurrency: true }, () => {
  const queue = (name: string) => other.scan({ prefix: `${name}/` }).toArray()
  const waiting = (name: string) => until('a waiter', async () => (await queue(name)).length === 2)

  for (const [method, call] of Object.entries(CALLS)) {
    it(`joins the queue again after its lease has ended: ${method}`, async () => {
      await using client = connect()
      const name = `again ${method}`
      const holder = await other.lock(name)
      const outcome = call(client, name, () => Promise.reject(new Error('ran')), {})
      await waiting(name)
      await other.revokeLease((await queue(name)).find(({ keyText }) => keyText !== holder.key)!.lease!)
      await Promise.all([assert.rejects(outcome, /^Error: ran$/), holder.release()])
    })

    it(`is aborted by a close while it joins: ${method}`, async () => {
      await using client = connect()
      const name = `joining ${method}`
      await using _holder = await other.lock(name)
      await client.put('opens the session', '')
      const outcome = call(client, name, () => assert.fail(), {})
      await new Promise(setImmediate)
      const ended = method === 'lead' ? outcome : assert.rejects(outcome, { name: 'AbortedError' })
      await Promise.all([ended, client.close()])
      await until('its key to go', async () => (await queue(name)).length === 1)
    })

    for (const way of ['close', 'stopSignal'])
      it(`leaves the queue on ${way}: ${method}`, async () => {
        await using client = connect()
        const name = `${way} ${method}`
        await using _holder = await other.lock(name)
        const stop = new AbortController()
        const outcome = call(client, name, () => assert.fail(), { stopSignal: stop.signal })
        await waiting(name)
        const ended = method === 'lead' ? outcome : assert.rejects(outcome, { name: 'AbortedError' })
        await Promise.all([ended, way === 'close' ? client.close() : stop.abort()])
        await until('its key to go', async () => (await queue(name)).length === 1)
      })
  }
})
