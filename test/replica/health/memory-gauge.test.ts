import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { resolveConfig } from '../../../src/config/config.ts'
import { indexBudgetsFor } from '../../../src/config/memory.ts'
import type { StopError } from '../../../src/common/errors.ts'
import type { Operation } from '../../../src/kv/types.ts'
import { SpaceGuard } from '../../../src/replica/health/disk-space.ts'
import { MemoryGauge } from '../../../src/replica/health/memory.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const MIB = 1024 * 1024
const SMALL = indexBudgetsFor(256 * MIB)

const put = (key: string) => ({ type: 'put', key: Buffer.from(key), value: Buffer.from('v') }) as const

/** The guard of n1, which has the key `old`, and a peer n2. */
async function guarded(ownBytes: number, peerBytes?: number, voters = ['n1', 'n2']) {
  const clock = new ManualClock()
  const messages: string[] = []
  const logger = pino({}, { write: (line) => void messages.push((JSON.parse(line) as { msg: string }).msg) })
  const peer = { id: 'n2', connected: true, memoryBytes: peerBytes, indexBytes: 0 }
  const machine = {
    indexUsage: { liveBytes: 0, nominalBytes: 0, totalBytes: 0 },
    keysFrom: () => [Buffer.from('old')],
  }
  const isVoter = (id: string): boolean => voters.includes(id)
  const memory = new MemoryGauge(
    { id: 'n1', isVoter, state: { machine }, peers: () => [peer], logger },
    ownBytes,
  )
  const failures: StopError[] = []
  memory.onFailure((error) => failures.push(error))
  const disk = { space: async () => ({ freeBytes: 1, totalBytes: 1 }) }
  const guard = new SpaceGuard({ disk, clock, logger, id: 'n1', isVoter, memory }, { minFreeBytes: 0 })
  await guard.start()
  const use = async (liveBytes: number, totalBytes = liveBytes, nominalBytes = liveBytes): Promise<void> => {
    machine.indexUsage = { liveBytes, nominalBytes, totalBytes }
    await clock.advance(100)
  }
  const refusal = (operation?: Operation) => (guard.alert ? guard.refusal([peer], operation) : undefined)
  return { failures, memory, messages, peer, use, refusal }
}

describe('the memory guard', () => {
  it('warns, then refuses new keys but not overwrites, and recovers', async () => {
    const { messages, use, refusal } = await guarded(256 * MIB)
    await use(0.9 * SMALL.liveBytes)
    assert.match(messages.join(), /memory is filling up/)
    assert.equal(refusal(put('new')), undefined)
    await use(SMALL.liveBytes)
    assert.deepEqual([refusal(put('new'))?.code, refusal(put('new'))?.lasting], ['RESOURCE_EXHAUSTED', true])
    assert.equal(refusal(put('old')), undefined)
    const transaction = { type: 'transaction', conditions: [], then: [put('old')], otherwise: [put('new')] }
    assert.ok(refusal(transaction as unknown as Operation))
    assert.ok(refusal({ type: 'grantLease', lease: 1n, ttlMs: 1000 }))
    await use(0.97 * SMALL.liveBytes)
    assert.ok(refusal(put('new')))
    await use(0.9 * SMALL.liveBytes)
    assert.equal(refusal(put('new')), undefined)
    assert.equal(messages.length, 3)
  })

  it('keeps a reserve for locks beyond where the data stopped, and half of it for jobs', async () => {
    const { use, refusal } = await guarded(256 * MIB)
    const grant = { type: 'grantLease', lease: 0x1fn, ttlMs: 1000 } as const
    const transaction = (...then: object[]) =>
      ({ type: 'transaction', conditions: [], then, otherwise: [] }) as unknown as Operation
    const join = { ...put('report/1f'), lease: 0x1fn }
    const operations: Record<string, Operation> = {
      lock: { ...grant, reserve: 'lock' },
      job: { ...grant, reserve: 'job' },
      join: transaction(join),
      record: transaction(put('report/done'), { type: 'delete' }),
      lease: grant,
      data: transaction(join, { ...put('other'), lease: 0x1fn }),
    }
    const allowed = () => Object.keys(operations).filter((name) => refusal(operations[name]) === undefined)
    const overshot = SMALL.liveBytes + 2 * SMALL.reserveBytes
    for (let i = 0; i < 20; i++) await use(overshot)
    assert.deepEqual(allowed(), ['lock', 'job', 'join', 'record'])
    // A compaction has changed the average length of a key.
    await use(overshot + 0.9 * SMALL.reserveBytes, undefined, overshot)
    assert.deepEqual(allowed(), ['lock', 'job', 'join', 'record'])
    await use(overshot + 0.6 * SMALL.reserveBytes)
    assert.deepEqual(allowed(), ['lock', 'join', 'record'])
    await use(overshot + SMALL.reserveBytes)
    assert.deepEqual(allowed(), [])
    await use(overshot, SMALL.totalBytes)
    assert.deepEqual(allowed(), [])
  })

  it('stops jobs before locks, however often the node restarts with their records', async () => {
    const grant = { type: 'grantLease', lease: 0n, ttlMs: 1000 } as const
    let liveBytes = SMALL.liveBytes
    for (let restarts = 0; restarts < 20; restarts++) {
      const { use, refusal } = await guarded(256 * MIB)
      for (let i = 0; i < 20; i++) await use(liveBytes)
      while (refusal({ ...grant, reserve: 'job' }) === undefined) await use((liveBytes += MIB / 10))
      assert.equal(refusal({ ...grant, reserve: 'lock' }), undefined, `after ${restarts} restarts`)
    }
  })

  it('refuses overwrites too once history has filled the rest', async () => {
    const { use, refusal } = await guarded(256 * MIB)
    await use(1, SMALL.totalBytes)
    assert.match(refusal(put('old'))!.message, /until history is compacted/)
  })

  it("lets a standby use the reserve, to reach its source's deletes", async () => {
    const { use, refusal } = await guarded(256 * MIB)
    await use(1.1 * SMALL.liveBytes)
    assert.equal(refusal(), undefined)
    await use(SMALL.totalBytes)
    assert.ok(refusal())
  })

  it('ignores a small learner', async () => {
    const { use, refusal } = await guarded(4096 * MIB, 256 * MIB, ['n1'])
    await use(SMALL.totalBytes)
    assert.equal(refusal(put('new')), undefined)
  })

  it('stops a learner that the index has outgrown, and names a limit that is enough', async () => {
    const { failures, use } = await guarded(256 * MIB, 4096 * MIB, ['n2'])
    await use(SMALL.liveBytes)
    assert.equal(failures.length, 0)
    await use(SMALL.totalBytes)
    assert.equal(failures[0]?.exitCode, 2)
    assert.match(
      failures[0].message,
      /n1 has 256.0 MiB of memory, but needs 320 MiB .* voters \(4096.0 MiB\)/,
    )
    const larger = await guarded(320 * MIB, 4096 * MIB)
    await larger.use(SMALL.totalBytes)
    assert.equal(larger.refusal(put('new')), undefined)
  })

  it("stops an empty learner before it loads the voters' index", async () => {
    const { failures, peer, use } = await guarded(256 * MIB, undefined, ['n2'])
    peer.indexBytes = 500 * MIB
    await use(0)
    assert.match(failures[0]!.message, /needs 1600 MiB/)
  })

  it("never stops a voter, or a learner of about the voters' size", async () => {
    for (const node of [await guarded(256 * MIB, 4096 * MIB), await guarded(256 * MIB, 257 * MIB, ['n2'])]) {
      await node.use(1.1 * SMALL.totalBytes)
      assert.deepEqual([node.failures, node.memory.status.isLow], [[], true])
    }
  })

  it('respects the smallest connected voter', async () => {
    const { peer, use, refusal } = await guarded(4096 * MIB, 256 * MIB)
    await use(SMALL.liveBytes)
    assert.match(refusal(put('new'))!.message, /n2's 256.0 MiB/)
    peer.connected = false
    await use(SMALL.liveBytes)
    assert.equal(refusal(put('new')), undefined)
  })
})

describe('the memory limit', () => {
  it('shrinks defaults, but not explicit settings', () => {
    const { config } = resolveConfig({ memoryBytes: 256 * MIB, flags: { cacheBytes: '20MiB' } })
    const { cacheBytes, maxUnwrittenBytes, responseBytes } = config
    assert.deepEqual([cacheBytes, maxUnwrittenBytes, responseBytes], [20 * MIB, 16 * MIB, 16 * MIB])
  })

  it('can be set, and above 4 GiB affects only the number of watches and the borrowed cache', () => {
    const { config } = resolveConfig({ memoryBytes: 256 * MIB, flags: { memory: '4GiB' } })
    const unlimited = resolveConfig({}).config
    const { memorySource, borrowedCacheBytes, ...rest } = config
    assert.deepEqual({ ...rest, memory: Infinity, maxWatches: unlimited.maxWatches }, unlimited)
    assert.equal(memorySource, '--memory')
    assert.equal(borrowedCacheBytes, 512 * MIB)
  })
})
