import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { bytes, put, Replica, succeeded } from './support.ts'

const MIB = 1024 * 1024

/** Writes enough that new rows reuse the memory of the first ones. */
function reuseMemory(replica: Replica): void {
  for (let round = 0; round < 4; round++) {
    for (let i = 0; i < 40; i++) replica.put(`${i}`, 'y'.repeat(10_000))
    replica.checkpoint()
  }
}

describe('what outlives an operation', () => {
  const cas = { type: 'cas', key: bytes('a'), expected: { type: 'absent' }, newValue: bytes('x') } as const

  /** Runs a failed comparison in a session, then writes until the memory from that time has been reused. */
  async function failedComparison() {
    const replica = await Replica.create({}, { cacheBytes: 0 })
    const session = replica.open()
    replica.put('a', 'was there')
    const answer = succeeded(replica.run(cas, session, 1, 1))
    replica.put('a', 'later')
    replica.checkpoint()
    reuseMemory(replica)
    return { replica, session, answer }
  }

  it("a session's stored response, and data returned from it", async () => {
    const { replica, session, answer } = await failedComparison()
    assert.equal(Buffer.from(answer.current!.value).toString(), 'was there')
    assert.deepEqual(succeeded(replica.run(cas, session, 1, 1)), answer)
    replica.put('b', 'x', session, 2, 1)
    replica.checkpoint()
    const restored = await Replica.create()
    for (const [name, record] of replica.store.records) restored.store.records.set(name, record)
    assert.deepEqual(succeeded(replica.run(cas, session, 1, 1)), answer)
  })

  it('a response that is not stored', async () => {
    const replica = await Replica.create({}, { cacheBytes: 0 })
    replica.put('a', 'was there')
    const answer = succeeded(replica.run(cas))
    const read = replica.machine.get(bytes('a'))!
    replica.put('a', 'later')
    replica.checkpoint()
    reuseMemory(replica)
    assert.equal(Buffer.from(answer.current!.value).toString(), 'was there')
    assert.equal(Buffer.from(read.value).toString(), 'was there')
  })

  it('a multi-put larger than fits in memory', async () => {
    const replica = await Replica.create({}, { cacheBytes: 0 })
    const names = Array.from({ length: 200 }, (_, i) => `${i}`)
    for (let round = 1; round <= 3; round++) {
      const puts = names.map((name) => ({ key: bytes(name), value: Buffer.alloc(500, round) }))
      succeeded(replica.run({ type: 'putMany', puts }))
      replica.checkpoint()
      for (const name of names) assert.equal(replica.machine.get(bytes(name))?.version, round)
    }
  })

  it('a historical read that takes several turns', async () => {
    const replica = await Replica.create({}, { rowChanges: 1, cacheBytes: 0 })
    const names = ['a', 'b', 'c', 'd']
    for (const name of names) replica.put(name, `old ${name}`)
    for (let i = 0; i < 20; i++) replica.put('b', `${i}`)
    const read = replica.machine.readAt(names.map(bytes), 5, MIB)
    let found = read.advance(0)
    for (let turn = 0; found === undefined; turn++, found = read.advance(1)) {
      for (let i = 0; i < 10; i++) replica.run(put(`${turn % 2} ${i}`, 'y'.repeat(300)))
      replica.put(names[turn % 4]!, 'new')
      replica.checkpoint()
    }
    assert.ok(!('code' in found))
    assert.deepEqual(
      found.map((record) => record && Buffer.from(record.value).toString()),
      names.map((name) => `old ${name}`),
    )
  })
})
