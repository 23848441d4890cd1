import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import type { KvStateMachine } from '../../src/kv/state-machine.ts'
import type { ChangeRead, Operation } from '../../src/kv/types.ts'
import { bytes, changesOf, inherit, Replica, restore } from './support.ts'

const KEYS = ['a', 'b', 'c', 'd', 'e']

const key = fc.constantFrom(...KEYS).map(bytes)
const value = fc.nat(99).map((n) => bytes(`${n}`))
const operation: fc.Arbitrary<Operation> = fc.oneof(
  { weight: 4, arbitrary: fc.record({ type: fc.constant('put' as const), key, value }) },
  { weight: 2, arbitrary: fc.record({ type: fc.constant('delete' as const), key }) },
  {
    weight: 1,
    arbitrary: fc.subarray(KEYS, { minLength: 2 }).map((keys) => ({
      type: 'putMany' as const,
      puts: keys.map((each) => ({ key: bytes(each), value: bytes(each) })),
    })),
  },
)
const step = fc.oneof(
  { weight: 12, arbitrary: operation },
  { weight: 1, arbitrary: fc.constant('deleteAll' as const) },
  { weight: 3, arbitrary: fc.constantFrom('checkpoint' as const, 'restart' as const, 'tidy' as const) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant('compact' as const), back: fc.nat(10) }) },
  {
    weight: 1,
    arbitrary: fc.record({ type: fc.constant('inherit' as const), gap: fc.integer({ min: 1, max: 20 }) }),
  },
)

const deleteAll: Operation = {
  ...{ type: 'transaction', conditions: [], otherwise: [], maxAnswerBytes: 1000 },
  then: [{ type: 'delete', from: bytes(''), to: undefined, previous: false }],
}

/** What a cursor returns, such as `7 a=3 was 2`. After each call, a new cursor may resume from its position. */
function shown(
  machine: KvStateMachine,
  given: ChangeRead,
  maxBytes: number,
  isNewEachTime = false,
): string[] {
  const found: string[] = []
  let cursor = given
  for (let more = true; more;) {
    if (isNewEachTime) cursor = machine.changesFrom(cursor.next, cursor.delivered)!
    more = cursor.advance(maxBytes, ({ revision, key: name, value: now }, place) => {
      const before = machine.replacedAt(place)?.value
      found.push(`${revision} ${name.toString()}=${now?.toString()} was ${before?.toString()}`)
    })
  }
  return found
}

describe('a cursor over all changes', () => {
  it('returns each past and live change once, in order, with the value it replaced', async () => {
    let past = 0
    let inherited = 0
    let parts = 0
    await fc.assert(
      fc.property(fc.array(step, { minLength: 20, maxLength: 120 }), fc.nat(100), async (steps, maxBytes) => {
        const tuning = { rowChanges: 3, cacheBytes: 0, maxTombstones: 1, workPerTurn: 1 }
        const replica = await Replica.create({}, tuning)
        const { log, store } = replica
        let { machine } = replica
        const all: string[] = []
        const live: string[] = []
        let cursor = machine.changesFrom(2)!
        const present = new Map<string, string>()
        const note = (name: string, now: string | undefined): void => {
          all.push(`${machine.revision} ${name}=${now} was ${present.get(name)}`)
          if (now === undefined) present.delete(name)
          else present.set(name, now)
        }
        const checkpoint = (): void => {
          const frozen = machine.freeze()
          if (frozen === undefined) return
          store.write(changesOf(frozen))
          machine.checkpointWritten()
        }
        for (const each of steps) {
          if (each === 'checkpoint') checkpoint()
          else if (each === 'tidy') while (machine.tidy());
          else if (each === 'restart') {
            machine = await restore(store, {}, tuning)
            for (const entry of log.entries.slice(machine.applied.index)) machine.apply(entry)
            cursor = machine.changesFrom(machine.revision + 1)!
          } else if (each === 'deleteAll') {
            const entry = log.command(deleteAll)
            while (machine.applyPart(entry) === undefined) {
              assert.deepEqual(shown(machine, cursor, maxBytes), [], 'nobody sees a half')
              parts++
            }
            for (const name of [...present.keys()].sort()) note(name, undefined)
            live.push(...shown(machine, cursor, maxBytes))
          } else if ('gap' in each) {
            if (machine.applied.index === 0) continue
            checkpoint()
            inherit(store, each.gap)
            machine = await restore(store, {}, tuning)
            cursor = machine.changesFrom(machine.revision + 1)!
            inherited++
          } else if ('back' in each) {
            const revision = Math.max(1, machine.revision - each.back)
            machine.apply(log.command({ type: 'compact', revision }))
          } else {
            const before = machine.revision
            machine.apply(log.command(each))
            if (machine.revision === before) continue
            if (each.type === 'putMany')
              for (const put of each.puts) note(put.key.toString(), put.value.toString())
            else if (each.type === 'put') note(each.key.toString(), each.value.toString())
            else if (each.type === 'delete') note(each.key.toString(), undefined)
            live.push(...shown(machine, cursor, maxBytes))
          }
        }
        assert.deepEqual(live, all)
        const first = machine.compactedRevision + 1
        assert.equal(machine.changesFrom(first - 1), undefined)
        assert.equal(machine.changesFrom(machine.revision + 2), undefined)
        for (let revision = first; revision <= machine.revision + 1; revision += 7) {
          const wanted = all.filter((change) => parseInt(change) >= revision)
          const from = machine.changesFrom(revision)!
          assert.deepEqual(shown(machine, machine.changesFrom(revision)!, maxBytes, true), wanted)
          assert.deepEqual(shown(machine, from, maxBytes), wanted)
          assert.equal(from.next, machine.revision + 1)
          past += wanted.length
        }
      }),
      { seed: 4, numRuns: 200 },
    )
    assert.ok(past > 5000 && inherited > 300, `${past} changes of the past, ${inherited} new clusters`)
    assert.ok(parts > 500, `${parts} parts of deletions`)
  })
})
