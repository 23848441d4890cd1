import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { KeyRangeSet } from '../../src/kv/access/key-ranges.ts'
import type { LongWork } from '../../src/kv/long-work.ts'
import type { LeaseOwner } from '../../src/wire/keys/leases.ts'
import type { LocksRequest } from '../../src/wire/admin/locks.ts'
import { prefixEnd } from '../../src/wire/keys/range.ts'
import { NO_USAGE, type UsageReport, usageReport, type UsageRequest } from '../../src/wire/admin/usage.ts'
import { bytes, Replica, restore } from './support.ts'

const text = (name: Uint8Array): string => Buffer.from(name).toString()

function finish<Result>(work: LongWork<Result>, between = (): void => {}): Result {
  for (let step = work.next(); ; step = work.next()) {
    if (step.done === true) return step.value
    between()
  }
}

const readable = (...prefixes: string[]): KeyRangeSet =>
  new KeyRangeSet(
    prefixes.map((prefix) => ({
      from: bytes(prefix),
      to: prefixEnd(bytes(prefix))!,
      read: true,
      write: false,
    })),
  )

describe('a usage report', () => {
  const ALL: UsageRequest = { prefix: bytes(''), separators: [], children: 10, largest: 2 }
  const usage = (
    { machine }: Pick<Replica, 'machine'>,
    request?: Partial<UsageRequest>,
    permitted?: KeyRangeSet,
  ) => finish(machine.inspector.usage({ ...ALL, ...request }, permitted))
  const rows = ({ children }: UsageReport) =>
    children.map(({ name, keys, bytes: size, versions }) => `${text(name)} ${keys} ${size} ${versions}`)

  async function filled(): Promise<Replica> {
    const replica = await Replica.create()
    for (const key of ['a/1', 'a/2:x', 'b:1', 'c', 'a.b']) replica.put(key, 'v')
    replica.put('b:2/big', 'x'.repeat(100))
    return replica
  }

  it('groups keys at the first separator, largest first, and sums up the rest', async () => {
    const replica = await filled()
    const report = usage(replica, { children: 2 })
    assert.deepEqual(rows(report), ['b: 2 111 0', 'a/ 2 10 0'])
    assert.deepEqual([report.restCount, report.rest], [2, { ...NO_USAGE, keys: 2, bytes: 6 }])
    assert.deepEqual(report.total, { ...NO_USAGE, keys: 6, bytes: 127 })
    assert.deepEqual(
      report.largest.map(({ name }) => text(name)),
      ['b:2/big', 'a/2:x'],
    )
    assert.deepEqual(rows(usage(replica, { prefix: bytes('a/') })), ['a/2: 1 6 0', 'a/1 1 4 0'])
    assert.equal(rows(usage(replica, { separators: [bytes('2/')] }))[0], 'b:2/ 1 107 0')
  })

  it('covers only readable keys', async () => {
    const report = usage(await filled(), {}, readable('a/', 'b:1'))
    assert.deepEqual(rows(report), ['a/ 2 10 0', 'b: 1 4 0'])
    assert.deepEqual([report.isFiltered, report.total.keys, report.largest[0]?.bytes], [true, 3, 6])
  })

  it('counts history, also after a restart, until it is compacted', async () => {
    const replica = await Replica.create()
    for (let i = 0; i < 3; i++) replica.put('hot/k', 'x'.repeat(1000))
    replica.put('gone/k', 'v')
    replica.delete('gone/k')
    const report = usage(replica)
    assert.deepEqual(rows(report), ['hot/ 1 1005 2', 'gone/ 0 0 1'])
    replica.checkpoint()
    assert.equal(report.total.historyBytes, replica.machine.space.historyBytes)
    assert.deepEqual(usage({ machine: await restore(replica.store) }), report)
    replica.run({ type: 'compact', revision: replica.machine.revision })
    assert.deepEqual(rows(usage(replica)), ['hot/ 1 1005 0'])
    assert.equal(usage(replica).total.historyBytes, 0)
  })

  it('is the same when it is resumed, and stays small', async () => {
    const replica = await Replica.create()
    for (let i = 0; i < 5000; i++) replica.put(i % 2 ? `flat${i}` : `dir${i % 3}/${i}`, 'x'.repeat(i % 97))
    let resume: UsageReport | undefined
    let requests = 0
    do {
      const encoded = usageReport.encode(
        finish(replica.machine.inspector.usage({ ...ALL, resume }, undefined, 1)),
      )
      assert.ok(encoded.length < 500)
      resume = usageReport.decode(encoded)
      assert.equal(resume.total.keys + (resume.cursor?.keysLeft ?? 0), 5000)
      requests++
    } while (resume.cursor !== undefined)
    assert.ok(requests >= 5)
    assert.deepEqual(usageReport.encode(resume), usageReport.encode(usage(replica)))
  })

  it('walks a long history in steps, and survives its removal in between', async () => {
    const replica = await Replica.create()
    for (let i = 0; i < 5000; i++) replica.put('hot', 'v')
    replica.delete('hot')
    replica.put('later', 'v')
    assert.equal(usage(replica).total.versions, 5000)
    const work = replica.machine.inspector.usage(ALL, undefined)
    work.next()
    replica.run({ type: 'compact', revision: replica.machine.revision })
    replica.checkpoint()
    while (replica.machine.tidy());
    const { total } = finish(work)
    assert.ok(total.keys === 1 && total.versions > 0 && total.versions < 5000)
  })

  it('truncates long names', async () => {
    const replica = await Replica.create()
    replica.put('k'.repeat(2000), 'v')
    const { children, largest } = usage(replica)
    for (const row of [children[0]!, largest[0]!])
      assert.deepEqual([row.name.length, row.isTruncated, row.bytes], [1024, true, 2001])
  })
})

describe('the lists of locks and leases', () => {
  const owner: LeaseOwner = { host: 'web-1', pid: 412, sinceMs: 1000, isElection: false }
  const ALL: LocksRequest = { prefix: bytes(''), after: bytes(''), limit: 10, waiters: 10 }

  function hold(replica: Replica, key: string, lease: bigint, by?: LeaseOwner): void {
    replica.run({ type: 'grantLease', lease, ttlMs: 10_000, owner: by })
    replica.run({ type: 'put', key: bytes(key), value: bytes('v'), lease })
  }

  async function filled(): Promise<Replica> {
    const replica = await Replica.create()
    hold(replica, 'job/1f', 31n, owner)
    hold(replica, 'job/1e', 30n)
    hold(replica, 'job/29', 29n)
    hold(replica, 'a/b/1c', 28n)
    hold(replica, 'job/data', 27n)
    replica.put('job/1a', 'no lease')
    replica.run({ type: 'grantLease', lease: 26n, ttlMs: 1000 })
    replica.run({ type: 'put', key: bytes('session'), value: bytes(''), ttlMs: 1000 })
    return replica
  }

  function locks({ machine }: Replica, request?: Partial<LocksRequest>, permitted?: KeyRangeSet) {
    const found = finish(machine.inspector.locks({ ...ALL, ...request }, permitted))
    const rows = found.locks.map(
      ({ name, queue, waiters }) => `${text(name)} ${queue.map(({ lease }) => lease).join()} ${waiters}`,
    )
    return found.more ? [...rows, 'more'] : rows
  }

  it('show each queue in order, with limits, and only to readers', async () => {
    const replica = await filled()
    assert.deepEqual(locks(replica), ['a/b 28 0', 'job 31,30,29 2'])
    assert.deepEqual(locks(replica, { limit: 1 }), ['a/b 28 0', 'more'])
    assert.deepEqual(locks(replica, { after: bytes('a/b'), waiters: 1 }), ['job 31,30 2'])
    assert.deepEqual(locks(replica, { prefix: bytes('a/') }), ['a/b 28 0'])
    assert.deepEqual(locks(replica, {}, readable('a/')), ['a/b 28 0'])
  })

  it('show leases by id, and to a user only those with a readable key', async () => {
    const { machine } = await filled()
    const request = { after: 0n, limit: 2, expiringKeys: false }
    const { leases, ...totals } = finish(machine.inspector.leases(request, undefined))
    assert.deepEqual(
      leases.map(({ id, keyCount, keys }) => [id, keyCount, keys.map(text)]),
      [
        [26n, 0, []],
        [27n, 1, ['job/data']],
      ],
    )
    assert.deepEqual(totals, { more: true, granted: 6, expiringKeys: 1 })
    const own = finish(machine.inspector.leases(request, readable('a/')))
    assert.deepEqual([own.leases.map(({ id }) => id), own.granted, own.expiringKeys], [[28n], 1, 0])
  })

  it('take many steps for many leases, and omit those that end in between', async () => {
    const replica = await Replica.create()
    for (let id = 1n; id <= 1000n; id++) hold(replica, `job/${id.toString(16)}`, id)
    let steps = 0
    const found = finish(replica.machine.inspector.locks(ALL, undefined), () => {
      if (steps++ === 0) replica.run({ type: 'revokeLease', lease: 1n })
    })
    assert.ok(steps >= 3)
    assert.deepEqual([found.locks[0]!.queue[0]!.lease, found.locks[0]!.waiters], [2n, 998])
  })

  it("keep a lease's owner across a restart, but out of the state hash", async () => {
    const [named, anonymous] = [await Replica.create(), await Replica.create()]
    hold(named, 'job/1f', 31n, owner)
    hold(anonymous, 'job/1f', 31n)
    assert.equal(named.machine.stateHash(), anonymous.machine.stateHash())
    named.checkpoint()
    assert.deepEqual((await restore(named.store)).leases.find(31n)?.owner, owner)
  })
})
