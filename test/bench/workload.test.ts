import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { CallTimer } from '../../bench/load.ts'
import { workloadOf, type Op } from '../../bench/workload.ts'
import { Entry } from '../../src/index.ts'

type Store = Parameters<typeof workloadOf>[1]

/** An in-memory store that records its calls, such as `put key-1`. */
class FakeStore implements Store {
  readonly calls: string[] = []
  readonly #entries = new Map<string, Entry>()
  #revision = 0
  /** If set, reads do not see writes. */
  stale = false

  put(
    key: Uint8Array | string,
    value: Uint8Array | string,
    options?: { fast?: boolean; timeoutMs?: number | undefined },
  ): Promise<{ revision: number }> {
    this.calls.push(`${options?.fast ? 'fast ' : ''}put ${key.toString()}`)
    const revision = ++this.#revision
    const bytes = { key: Buffer.from(key), value: Buffer.from(value) }
    const entry = new Entry({
      ...bytes,
      createRevision: revision,
      modRevision: revision,
      version: 1,
      lease: 0n,
    })
    if (!this.stale) this.#entries.set(key.toString(), entry)
    return Promise.resolve({ revision })
  }

  get(key: Uint8Array | string, options?: { consistency?: string | undefined }): Promise<Entry | undefined> {
    this.calls.push(`get ${key.toString()}${options?.consistency ? ` ${options.consistency}` : ''}`)
    return Promise.resolve(this.#entries.get(key.toString()))
  }

  async *scan(...[range, options]: Parameters<Store['scan']>): AsyncGenerator<Entry> {
    assert.ok('from' in range)
    this.calls.push(`scan from ${String(range.from)}, ${options?.limit}`)
    yield* await Promise.resolve(this.#entries.values())
  }

  count(): Promise<number> {
    this.calls.push('count')
    return Promise.resolve(this.#entries.size)
  }
}

function workload(op: Op, store: Store, chances: number[]) {
  const options = { keys: 2, valueBytes: 3, distribution: 'uniform' as const, percent: 30 }
  return workloadOf(op, store, options, () => chances.shift()!)
}

describe('a workload', () => {
  it('performs puts, gets and stale reads', async () => {
    const store = new FakeStore()
    const put = workload('put', store, [0.6])
    await put.run()
    await workload('get', store, [0.4]).run()
    await workload('lease-get', store, [0.4]).run()
    await workload('stale-get', store, [0.4]).run()
    assert.deepEqual(store.calls, ['put key-1', 'get key-0', 'get key-0 lease', 'get key-0 stale'])
    assert.deepEqual(put.writes, { begun: 1, acknowledged: 1 })
  })

  it('mixes operations according to the write percentage', async () => {
    const store = new FakeStore()
    const mixed = workload('mixed', store, [0.29, 0.6, 0.3, 0.4])
    await mixed.run()
    await mixed.run()
    assert.deepEqual(store.calls, ['put key-1', 'get key-0'])
    assert.deepEqual(mixed.writes, { begun: 1, acknowledged: 1 })
  })

  it('reads the key it just wrote at the given percentage, and any key otherwise', async () => {
    const store = new FakeStore()
    const recent = workload('recent', store, [0.29, 0.6, 0.3, 0.4])
    await recent.run()
    await recent.run()
    assert.deepEqual(store.calls, ['put key-1', 'get key-1', 'get key-0'])
  })

  it('uses fast writes, and times the calls separately', async () => {
    const store = new FakeStore()
    const timed: string[] = []
    const time: CallTimer = (name, call) => (timed.push(name), call())
    await workload('fast-put', store, [0.6]).run(time)
    const recent = workload('fast-recent', store, [0.29, 0.6, 0.3, 0.4])
    await recent.run(time)
    await recent.run(time)
    assert.deepEqual(store.calls, ['fast put key-1', 'fast put key-1', 'get key-1', 'get key-0'])
    assert.deepEqual(timed, ['put', 'get of the new key', 'get of any key'])
    assert.deepEqual(recent.writes, { begun: 1, acknowledged: 1 })
  })

  it('performs range reads, full scans and counts, and detects missing keys', async () => {
    const store = new FakeStore()
    await workload('put', store, [0.6]).run()
    await workload('range', store, [0.6]).run()
    await assert.rejects(workload('scan', store, []).run(), /found 1 keys instead of 2/)
    await assert.rejects(workload('count', store, []).run(), /found 1 keys instead of 2/)
    await workload('put', store, [0.4]).run()
    await workload('scan', store, []).run()
    await workload('count', store, []).run()
    assert.deepEqual(store.calls.slice(1), [
      ...['scan from key-1, 1000', 'scan from , undefined', 'count', 'put key-0'],
      ...['scan from , undefined', 'count'],
    ])
  })

  it('detects a read that misses the preceding write', async () => {
    const store = new FakeStore()
    store.stale = true
    await assert.rejects(workload('recent', store, [0, 0]).run(), /did not see it/)
  })
})
