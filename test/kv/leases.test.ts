import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { OldLevel } from '../../src/kv/old-levels.ts'
import { decodeMeta, encodeMeta, META_KEY } from '../../src/kv/layout.ts'
import type { KvStateMachine } from '../../src/kv/state-machine.ts'
import type { ApplyResult, Checkpoint, Operation } from '../../src/kv/types.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { replayChanges } from '../../src/backup/replay.ts'
import { successorOf } from '../../src/storage/state/inherited-state.ts'
import { encodeExpiry } from '../../src/wire/log/expiry.ts'
import { keyAfter } from '../../src/wire/keys/range.ts'
import {
  bytes,
  changesOf,
  hashOf,
  LogMaker,
  MemoryReader,
  refusal,
  Replica,
  restore,
  succeeded,
} from './support.ts'

const MAX_LEASE_ID = 2n ** 63n - 1n

function grant(lease: bigint, ttlMs = 1000): Operation {
  return { type: 'grantLease', lease, ttlMs }
}

function putWith(lease: bigint | undefined, key: string): Operation {
  return { type: 'put', key: bytes(key), value: bytes('x'), lease }
}

function leaseOf(machine: KvStateMachine, key: string): bigint | undefined {
  return machine.get(bytes(key))?.lease
}

describe('leases', () => {
  it('that are long are counted, because they need cluster time to advance', async () => {
    const replica = await Replica.create()
    for (const [id, ttlMs] of [
      [1n, 1000],
      [2n, 3_600_000],
      [3n, 3_600_000],
    ] as const)
      replica.run(grant(id, ttlMs))
    for (const lease of [1n, 2n]) replica.run({ type: 'revokeLease', lease })
    assert.equal(replica.machine.leases.longCount, 1)
  })

  it('without keys are listed without visiting the others', async () => {
    const replica = await Replica.create()
    const keyless = ({ machine }: Replica) => Array.from(machine.leases.keyless(), ({ id }) => id).sort()
    for (let id = 1n; id <= 100n; id++) {
      replica.run(grant(id))
      if (id > 1n) replica.run(putWith(id, `k${id}`))
    }
    replica.run(putWith(4n, 'second'))
    for (const key of ['k2', 'k4']) replica.delete(key)
    replica.put('k3', 'no lease')
    replica.run({ type: 'revokeLease', lease: 5n })
    assert.deepEqual(keyless(replica), [1n, 2n, 3n])
    replica.checkpoint()
    assert.deepEqual(keyless(await Replica.restored(replica)), [1n, 2n, 3n])
    for (const id of [1n, 6n]) replica.machine.leases.adopt({ id, ttlMs: 77, isOwn: false }, 1)
    assert.deepEqual(keyless(replica), [1n, 2n, 3n])
  })

  it('delete their keys under one revision, and leave other keys alone', async () => {
    const replica = await Replica.create()
    assert.equal(succeeded(replica.run(grant(MAX_LEASE_ID))).lease, MAX_LEASE_ID)
    for (const key of ['a', 'b', 'c']) replica.run(putWith(MAX_LEASE_ID, key))
    replica.run(putWith(undefined, 'b'))
    replica.put('d', 'x')
    assert.deepEqual(
      ['a', 'b', 'c', 'd'].map((key) => leaseOf(replica.machine, key)),
      [MAX_LEASE_ID, 0n, MAX_LEASE_ID, 0n],
    )
    const { revision } = replica.machine
    const revoked = succeeded(replica.run({ type: 'revokeLease', lease: MAX_LEASE_ID }))
    assert.deepEqual([revoked.succeeded, revoked.revision], [true, revision + 1])
    assert.deepEqual(
      ['a', 'b', 'c', 'd'].map((key) => replica.value(key)),
      [undefined, 'x', undefined, 'x'],
    )
    const again = succeeded(replica.run({ type: 'revokeLease', lease: MAX_LEASE_ID }))
    assert.deepEqual([again.succeeded, again.revision], [false, revision + 1])
  })

  it('can be checked by a transaction condition', async () => {
    const replica = await Replica.create()
    replica.run(grant(MAX_LEASE_ID))
    replica.run(putWith(MAX_LEASE_ID, 'a'))
    replica.run(putWith(undefined, 'b'))
    const holds = (key: string, lease: bigint): boolean => {
      const range = { from: bytes(key), to: keyAfter(bytes(key)) }
      const condition = { ...range, subject: 'lease', comparison: 'equal', with: lease } as const
      const body = { conditions: [condition], then: [], otherwise: [], maxAnswerBytes: 1000 }
      return succeeded(replica.run({ type: 'transaction', ...body })).succeeded
    }
    const held = ['a', 'b', 'missing'].map((key) => [
      holds(key, MAX_LEASE_ID),
      holds(key, MAX_LEASE_ID - 1n),
      holds(key, 0n),
    ])
    assert.deepEqual(held, [
      [true, false, false],
      [false, false, true],
      [false, false, true],
    ])
  })

  it("get the first free ID at or after their entry's index, if none is requested", async () => {
    const replica = await Replica.create()
    replica.run(grant(2n))
    replica.run(grant(3n))
    assert.equal(succeeded(replica.run(grant(0n))).lease, 4n)
    const own = succeeded(
      replica.run({ ...(putWith(undefined, 'k') as { type: 'put' }), ttlMs: 50 } as Operation),
    )
    assert.equal(own.lease, 5n)
    assert.equal(leaseOf(replica.machine, 'k'), 5n)
    assert.equal(replica.machine.leases.find(5n)?.ttlMs, 50)
  })

  it('must exist for every kind of put, and are refused if duplicated or without a TTL', async () => {
    const replica = await Replica.create()
    replica.run(grant(7n))
    const { revision } = replica.machine
    const put = { key: bytes('k'), value: bytes('x'), lease: 8n }
    const step = { type: 'put', previous: false, ...put } as const
    const nested = { type: 'transaction', conditions: [], then: [step], otherwise: [] } as const
    for (const operation of [
      ...[grant(7n), grant(9n, 0), putWith(8n, 'k')],
      {
        type: 'putMany',
        puts: [
          { ...put, lease: 7n },
          { ...put, key: bytes('l') },
        ],
      },
      { type: 'cas', key: put.key, expected: { type: 'absent' }, newValue: put.value, lease: 8n },
      { type: 'transaction', maxAnswerBytes: 1000, conditions: [], then: [], otherwise: [nested] },
    ] satisfies Operation[]) {
      assert.equal(refusal(replica.run(operation)), 'INVALID_ARGUMENT', operation.type)
    }
    assert.equal(replica.machine.revision, revision)
    assert.equal(replica.value('k'), undefined)
  })

  it('are granted by a transaction to all of its keys with a TTL, or to none', async () => {
    const replica = await Replica.create({ maxLeases: 2 })
    const put = (key: string) =>
      ({ type: 'put', key: bytes(key), value: bytes('x'), previous: false, ttlMs: 500 }) as const
    const putAll = (...keys: string[]) =>
      replica.run({
        type: 'transaction',
        conditions: [],
        then: keys.map(put),
        otherwise: [],
        maxAnswerBytes: 1000,
      })
    const leases = () => Array.from(replica.machine.leases.all(), ({ id, ttlMs }) => [id, ttlMs])
    assert.equal(refusal(putAll('a', 'b', 'c')), 'RESOURCE_EXHAUSTED')
    assert.deepEqual([replica.value('a'), leases()], [undefined, []])
    succeeded(putAll('a', 'b'))
    replica.put('a', 'for ever')
    assert.deepEqual(leases(), [[leaseOf(replica.machine, 'b'), 500]])
  })

  it('are limited in number, and in the size of their keys', async () => {
    const replica = await Replica.create({ maxLeases: 2, maxLeaseBytes: 2 * 801 })
    for (const lease of [7n, 8n]) replica.run(grant(lease))
    assert.equal(refusal(replica.run(grant(9n))), 'RESOURCE_EXHAUSTED')
    for (const key of ['a', 'b', 'a']) succeeded(replica.run(putWith(7n, key)))
    assert.equal(refusal(replica.run(putWith(7n, 'c'))), 'INVALID_ARGUMENT')
    replica.delete('a')
    const puts = ['b', 'c', 'd'].map((key) => ({ key: bytes(key), value: bytes('x'), lease: 7n }))
    assert.equal(refusal(replica.run({ type: 'putMany', puts })), 'INVALID_ARGUMENT')
    succeeded(replica.run({ type: 'putMany', puts: puts.slice(0, 2) }))
    replica.run(putWith(8n, 'e'))
    const expiry = { decidedAt: 99, leases: [7n, 8n] }
    const expire = () => replica.machine.apply(replica.log.add(EntryKind.Expiry, encodeExpiry(expiry)))
    expire()
    assert.deepEqual(
      [...replica.machine.leases.all()].map(({ id }) => id),
      [8n],
      'too much for one entry',
    )
    expire()
    assert.equal(replica.machine.leases.size, 0)
  })

  it('can have any number of keys once all nodes support it, and delete them over several turns', async () => {
    const replica = await Replica.create({ maxLeaseBytes: 2 * 801 }, { workPerTurn: 2 })
    const { machine } = replica
    for (const lease of [7n, 8n]) replica.run(grant(lease))
    const fill = (lease: bigint) => ['e', 'a', 'd', 'b', 'c'].map((key) => replica.run(putWith(lease, key)))
    assert.equal(refusal(fill(7n)[2]!), 'INVALID_ARGUMENT')
    replica.raise()
    const data = encodeExpiry({ decidedAt: 99, leases: [7n, 8n] })
    for (const [lease, end] of [
      [7n, () => replica.log.command({ type: 'revokeLease', lease: 7n })],
      [8n, () => replica.log.add(EntryKind.Expiry, data)],
    ] as const) {
      fill(lease).forEach(succeeded)
      const { revision } = machine
      const [entry, hash] = [end(), machine.stateHash()]
      let parts = 1
      while (machine.applyPart(entry) === undefined) {
        parts++
        assert.deepEqual([machine.isBusy, machine.stateHash(), machine.revision], [true, hash, revision])
      }
      assert.equal(parts, 3)
      assert.deepEqual([machine.leases.find(lease), machine.revision], [undefined, revision + 1])
      const order: string[] = []
      const changes = machine.changesFrom(revision + 1)!
      while (changes.advance(1000, ({ key }) => order.push(key.toString())));
      assert.equal(order.join(), 'a,b,c,d,e', 'it is the same on all nodes')
    }
  })

  it("granted after the leader's expiry decision do not expire, even with the same ID", async () => {
    const replica = await Replica.create()
    replica.run(grant(7n))
    const decidedAt = replica.machine.applied.index
    replica.run({ type: 'revokeLease', lease: 7n })
    replica.run(grant(7n))
    replica.run(putWith(7n, 'a'))
    const data = encodeExpiry({ decidedAt, leases: [7n] })
    replica.machine.apply(replica.log.add(EntryKind.Expiry, data))
    assert.equal(replica.value('a'), 'x')
  })

  it('granted in a session are granted once, with the same response', async () => {
    const replica = await Replica.create()
    const session = replica.open()
    const first = succeeded(replica.run(grant(0n), session, 1, 1))
    replica.checkpoint()
    const restored = await restore(replica.store)
    const again = replica.log.command(grant(0n), session, 1, 1)
    assert.deepEqual(restored.apply(again), first)
    assert.deepEqual(replica.machine.apply(again), first)
    assert.equal(restored.leases.size, 1)
  })
})

// ---- against a plain model ----

const KEYS = ['a', 'b', 'c', 'd']
const IDS = [7n, 8n, MAX_LEASE_ID]

type Step =
  | { type: 'operation'; operation: Operation }
  | { type: 'expire'; leases: bigint[]; back: number }
  | { type: 'checkpoint' }
  | { type: 'restart' }
  | { type: 'tidy' }

const key = fc.constantFrom(...KEYS).map(bytes)
const id = fc.constantFrom(...IDS)
const lease = fc.option(id, { nil: undefined })
const value = fc.constantFrom('', 'x', 'y').map(bytes)
const operation: fc.Arbitrary<Operation> = fc.oneof(
  { weight: 4, arbitrary: fc.record({ type: fc.constant('put' as const), key, value, lease }) },
  fc.record({ type: fc.constant('put' as const), key, value, ttlMs: fc.constant(5) }),
  { weight: 2, arbitrary: fc.record({ type: fc.constant('delete' as const), key }) },
  fc.record({
    type: fc.constant('putMany' as const),
    puts: fc.uniqueArray(fc.record({ key, value, lease }), {
      minLength: 1,
      selector: (put) => String(put.key),
    }),
  }),
  fc.tuple(key, value, lease).map(([from, text, lease]) => ({
    ...{ type: 'transaction' as const, maxAnswerBytes: 1000, conditions: [], otherwise: [] },
    then: [
      { type: 'delete' as const, from, to: keyAfter(from), previous: false },
      { type: 'put' as const, key: bytes('t'), value: text, lease, previous: false },
    ],
  })),
  {
    weight: 3,
    arbitrary: fc.record({ type: fc.constant('grantLease' as const), lease: id, ttlMs: fc.nat(2) }),
  },
  { weight: 2, arbitrary: fc.record({ type: fc.constant('revokeLease' as const), lease: id }) },
)
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 14, arbitrary: operation.map((operation) => ({ type: 'operation' as const, operation })) },
  fc.record({
    type: fc.constant('expire' as const),
    leases: fc.array(id, { maxLength: 3 }),
    back: fc.nat(3),
  }),
  {
    weight: 3,
    arbitrary: fc.constantFrom('checkpoint' as const, 'restart', 'tidy').map((type) => ({ type })),
  },
)

/** A simple model of leases and their keys. */
class Model {
  /** The index of the entry that granted each lease, by ID. */
  readonly leases = new Map<bigint, number>()
  readonly keys = new Map<string, bigint>()
  /** The leases that were granted together with a key. */
  readonly own = new Set<bigint>()

  /** Returns false if the operation must be refused. */
  apply(operation: Operation, index: number): boolean {
    switch (operation.type) {
      case 'grantLease':
        if (this.leases.has(operation.lease) || operation.ttlMs === 0) return false
        this.leases.set(operation.lease, index)
        return true
      case 'revokeLease':
        this.end(operation.lease)
        return true
      case 'delete':
        return this.#delete(operation.key)
      case 'put': {
        if (operation.ttlMs === undefined) return this.#put([operation])
        let lease = BigInt(index)
        while (this.leases.has(lease)) lease++
        this.leases.set(lease, index)
        this.own.add(lease)
        return this.#put([{ ...operation, lease }])
      }
      case 'putMany':
        return this.#put(operation.puts)
      case 'transaction': {
        const [gone, put] = operation.then as unknown as [
          { from: Uint8Array },
          { key: Uint8Array; lease?: bigint },
        ]
        return this.#put([put]) && this.#delete(gone.from)
      }
      default:
        throw new Error('no such operation here')
    }
  }

  #put(puts: readonly { key: Uint8Array; lease?: bigint | undefined }[]): boolean {
    if (puts.some(({ lease }) => lease !== undefined && !this.leases.has(lease))) return false
    for (const { key, lease = 0n } of puts) this.keys.set(String(key), lease)
    return this.#endUnused()
  }

  #delete(key: Uint8Array): true {
    this.keys.delete(String(key))
    return this.#endUnused()
  }

  #endUnused(): true {
    const used = new Set(this.keys.values())
    for (const id of this.own) if (!used.has(id)) this.end(id)
    return true
  }

  end(id: bigint): void {
    this.own.delete(id)
    if (!this.leases.delete(id)) return
    for (const [key, lease] of this.keys) if (lease === id) this.keys.delete(key)
  }
}

describe('leases against a plain model', () => {
  it('have the same keys across checkpoints and restarts, and the same hash however it is computed', async () => {
    await fc.assert(
      fc.property(fc.array(step, { minLength: 20, maxLength: 100 }), async (script) => {
        const model = new Model()
        const log = new LogMaker()
        const store = new MemoryReader()
        const tuning = { rowChanges: 3, cacheBytes: 3000, maxTombstones: 1 }
        const plain = await restore(new MemoryReader())
        let machine = await restore(store, {}, tuning)
        const results: ApplyResult[] = []
        for (const each of script) {
          if (each.type === 'tidy') while (machine.tidy());
          else if (each.type === 'checkpoint') {
            const frozen = machine.freeze()
            if (frozen === undefined) continue
            store.write(changesOf(frozen))
            machine.checkpointWritten()
            assert.equal(await hashOf(store, machine), machine.stateHash())
          } else if (each.type === 'restart') {
            machine = await restore(store, {}, tuning)
            for (const entry of log.entries.slice(machine.applied.index))
              assert.deepEqual(machine.apply(entry), results[entry.index - 1])
          } else {
            const index = log.entries.length + 1
            let wanted = true
            if (each.type === 'operation') {
              wanted = model.apply(each.operation, index)
              log.command(each.operation)
            } else {
              const decidedAt = index - 1 - each.back
              for (const id of each.leases) if ((model.leases.get(id) ?? index) <= decidedAt) model.end(id)
              log.add(
                EntryKind.Expiry,
                encodeExpiry({ decidedAt: Math.max(0, decidedAt), leases: each.leases }),
              )
            }
            const result = plain.apply(log.entries.at(-1)!)
            results.push(result)
            assert.deepEqual(machine.apply(log.entries.at(-1)!), result)
            assert.equal(!('code' in result), wanted)
          }
          assert.equal(machine.stateHash(), plain.stateHash())
          assert.deepEqual(
            new Set([...machine.leases.all()].map(({ id }) => id)),
            new Set(model.leases.keys()),
          )
          for (const name of [...KEYS, 't']) assert.equal(leaseOf(machine, name), model.keys.get(name))
        }
      }),
      { seed: 5, numRuns: 80 },
    )
  })
})

describe('a full lease table', () => {
  const expiring = (key: string) =>
    ({ type: 'put', key: bytes(key), value: bytes('x'), previous: false, ttlMs: 500 }) as const
  const atomically = (...then: Extract<Operation, { type: 'transaction' }>['then']): Operation => ({
    type: 'transaction',
    conditions: [],
    then,
    otherwise: [],
    maxAnswerBytes: 1000,
  })

  async function full(level: number): Promise<Replica> {
    const replica = await Replica.create({ maxLeases: 2, reservedLeases: 1 })
    replica.raise(level)
    succeeded(replica.run(atomically(expiring('a'), expiring('b'))))
    return replica
  }

  it('has a reserve for explicit grants, and lets expiring keys be replaced', async () => {
    const replica = await full(OldLevel.Identity)
    succeeded(replica.run(grant(7n)))
    succeeded(replica.run(expiring('a')))
    succeeded(replica.run(atomically(expiring('a'), expiring('b'))))
    for (const operation of [grant(8n), expiring('c'), atomically(expiring('a'), expiring('c'))])
      assert.equal(refusal(replica.run(operation)), 'RESOURCE_EXHAUSTED')
    assert.equal(replica.machine.leases.size, 3)
  })

  it('refuses a replacement that leaves the old lease in use', async () => {
    const replica = await full(OldLevel.Identity)
    const sharing = { ...expiring('c'), ttlMs: 0, lease: leaseOf(replica.machine, 'a') }
    assert.equal(refusal(replica.run(atomically(expiring('a'), sharing))), 'RESOURCE_EXHAUSTED')
    succeeded(replica.run(sharing))
    assert.equal(refusal(replica.run(expiring('a'))), 'RESOURCE_EXHAUSTED')
  })

  it('refuses all of that at the feature level of older releases', async () => {
    const replica = await full(OldLevel.EtcdRules)
    for (const operation of [grant(7n), expiring('a'), atomically(expiring('a'))])
      assert.equal(refusal(replica.run(operation)), 'RESOURCE_EXHAUSTED')
  })
})

describe("a lease's timestamp", () => {
  const stamp = (replica: Replica, renewedAtMs: number, decidedAt = 99): ApplyResult =>
    replica.apply(
      EntryKind.Expiry,
      encodeExpiry({ decidedAt, leases: [], renewed: { leases: [7n, 8n], atMs: renewedAtMs } }),
    )

  it('is in the hash and in checkpoints, as of when they were frozen', async () => {
    const replica = await Replica.create()
    replica.raise()
    replica.run(grant(7n))
    const unstamped = replica.machine.stateHash()
    stamp(replica, 500, 1)
    assert.equal(replica.machine.stateHash(), unstamped, 'an earlier lease with this id was meant')
    stamp(replica, 1000)
    const hash = replica.machine.stateHash()
    assert.notEqual(hash, unstamped)
    const checkpoint = replica.machine.freeze()!
    stamp(replica, 2000)
    replica.store.write(changesOf(checkpoint))
    const { machine } = await Replica.restored(replica)
    assert.deepEqual([machine.leases.find(7n)!.renewedAtMs, machine.stateHash()], [1000, hash])
  })

  it('survives a restore, but only for expiring keys from an archive, which lacks renewals', async () => {
    const replica = await Replica.create()
    replica.raise()
    replica.run(grant(7n))
    replica.machine.leases.grant(8n, 1000, 1, true)
    replica.run(putWith(8n, 'k'))
    stamp(replica, 1000)
    replica.time(1500)
    replica.checkpoint()
    const timesOf = ({ leases, clusterTimeMs }: KvStateMachine) => [
      leases.find(7n)!.renewedAtMs,
      leases.find(8n)!.renewedAtMs,
      clusterTimeMs,
    ]
    const { store } = await Replica.restored(replica)
    const meta = successorOf(decodeMeta(store.get(META_KEY)!), { clusterId: bytes('old') })
    store.write([[META_KEY, encodeMeta(meta)]])
    assert.deepEqual(timesOf(await restore(store)), [1000, 1000, 1500])
    const writeCheckpoint = (checkpoint: Checkpoint): void => replica.store.write(changesOf(checkpoint))
    const base = Object.assign(replica.store, { writeCheckpoint }) as unknown as Parameters<
      typeof replayChanges
    >[0]
    await replayChanges(base, { revision: replica.machine.revision, batches: Readable.from([]) })
    assert.deepEqual(timesOf(await restore(replica.store)), [0, 1000, 1500])
  })

  it('is cleared if the lease comes from another cluster, where it may have been renewed', async () => {
    const replica = await Replica.create()
    replica.raise()
    replica.run(grant(7n))
    stamp(replica, 1000)
    replica.machine.leases.adopt({ id: 7n, ttlMs: 1000, isOwn: false }, 0)
    assert.equal(replica.machine.leases.find(7n)!.renewedAtMs, 0)
  })
})
