import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { describe, it, mock } from 'node:test'
import { pino } from 'pino'
import { configFor } from '../../../campaigns/damage/content.ts'
import { append, checkpoint } from '../../../campaigns/damage/images.ts'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { systemClock } from '../../../src/common/clock.ts'
import { DamagedDataError } from '../../../src/common/errors.ts'
import type { RangeReadResult } from '../../../src/kv/types.ts'
import { loadReplica } from '../../../src/replica/loading.ts'
import { LongReads } from '../../../src/replica/reads/long-reads.ts'
import { tooBusy } from '../../../src/replica/refusals.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'
import { type RangeQuery, WHOLE_RANGE } from '../../../src/wire/keys/range.ts'
import { MemoryDisk } from '../../support/memory-disk.ts'
import { Replica } from '../../kv/support.ts'

const ALL = { ...WHOLE_RANGE, from: Buffer.of(0), to: undefined }

/** A store without a cache, all of whose values are on disk. */
async function coldStore() {
  const clock = systemClock({ keepAlive: true })
  const config = { ...configFor('memory'), cacheBytes: 0 }
  const loaded = await loadReplica(config, {
    disk: new MemoryDisk(),
    clock,
    logger: pino({ level: 'silent' }),
  })
  const { machine, directory } = loaded
  const rng = new Rng(1)
  for (let batch = 0; batch < 40; batch++) await append(loaded, machine.applied, 1, rng, 8000)
  await checkpoint(loaded)
  const events = new EventEmitter()
  const failed = (error: unknown): void => void events.emit('failed', error)
  const scheduler = new Scheduler(clock)
  const reads = new LongReads({ scheduler, state: { machine }, scanned() {}, failed })
  const readOf = (query: Partial<RangeQuery>) => machine.readRange({ ...ALL, ...query }, 0, 2 ** 22)
  return {
    store: directory.stateStore as Required<typeof directory.stateStore>,
    reads,
    events,
    direct: (query: Partial<RangeQuery>) => [...(readOf(query).advance(Infinity) as RangeReadResult).entries],
    list: (query: Partial<RangeQuery>) =>
      new Promise<unknown>((resolve) => {
        const body = { keys: [], revision: 0, range: { ...ALL, ...query } } as never
        reads.submit(readOf(query), { body, succeed: ({ entries }) => resolve([...entries]), fail: resolve })
      }),
  }
}

describe('the value cache', () => {
  it('takes no value that is only written, and keeps up with a key that has been read', async () => {
    const replica = await Replica.create()
    const { machine } = replica
    const [key, value] = [Buffer.from('key'), Buffer.from('value')]
    replica.run({ type: 'put', key, value })
    assert.equal(machine.cacheUsage.bytes, 0)
    machine.get(key)
    replica.run({ type: 'put', key, value: key })
    assert.deepEqual(machine.get(key)?.value, key)
    assert.deepEqual([machine.cacheUsage.misses, machine.cacheUsage.hits], [1, 1])
  })
})

describe('a list of values that are not in memory', () => {
  it('reads all but its first few off the main thread, and hardly any that it does not return', async () => {
    const { store, direct, list } = await coldStore()
    for (const query of [{}, { reverse: true }, { limit: 40 }, { minModRevision: 700 }]) {
      const expected = direct(query)
      const [get, getMany] = [mock.method(store, 'get'), mock.method(store, 'getMany')]
      assert.deepEqual(await list(query), expected)
      const ahead = getMany.mock.calls.flatMap(({ arguments: [keys] }) => keys).length
      assert.ok(get.mock.callCount() <= 9, `${get.mock.callCount()} blocking reads`)
      assert.ok(ahead > 10 && ahead <= expected.length, `${ahead} rows for ${expected.length} keys`)
      mock.restoreAll()
    }
  })

  it('waits for the lists before it, and fails if the state is replaced meanwhile', async () => {
    const { store, list, reads, events } = await coldStore()
    const getMany = mock.method(store, 'getMany', () => (events.emit('reading'), new Promise(() => {})))
    const lists = Array.from({ length: 5 }, () => list({}))
    await once(events, 'reading')
    await list({ keysOnly: true })
    assert.equal(getMany.mock.callCount(), 2)
    reads.interrupt(tooBusy())
    assert.deepEqual(await Promise.all(lists), Array<unknown>(5).fill(tooBusy()))
  })

  it('stops the node if a row is missing', async () => {
    const { store, list, events } = await coldStore()
    mock.method(store, 'getMany', () => {
      mock.method(store, 'get', () => undefined)
      return Promise.reject(new Error('unreadable'))
    })
    void list({})
    assert.ok((await once(events, 'failed'))[0] instanceof DamagedDataError)
  })
})
