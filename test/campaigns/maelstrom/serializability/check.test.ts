import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { anomaliesOf, explain } from '../../../../campaigns/maelstrom/serializability/check.ts'
import type { Operation, Transaction } from '../../../../campaigns/maelstrom/serializability/history.ts'

const r = (key: number, ...list: number[]): Operation => ['r', key, list]
const append = (key: number, value: number): Operation => ['append', key, value]

/** Transactions that all ran concurrently. */
function concurrent(...all: readonly (readonly Operation[])[]): Transaction[] {
  return all.map((operations, place) => ({
    ...{ client: `c${place}`, operations, outcome: 'ok', call: 0, return: 1 },
  }))
}

/** Transactions that ran sequentially. */
function sequential(...all: readonly (readonly Operation[])[]): Transaction[] {
  return concurrent(...all).map((each, place) => ({ ...each, call: 2 * place, return: 2 * place + 1 }))
}

function withOutcome(outcome: 'failed' | 'unknown', transaction: Transaction): Transaction {
  return { ...transaction, outcome, return: outcome === 'failed' ? transaction.return : Infinity }
}

function namesOf(history: readonly Transaction[]): readonly string[] {
  return anomaliesOf(history).map(({ name }) => name)
}

const ABORTED = sequential([append(1, 1)], [r(1, 1)])

const ANOMALIES: Readonly<Record<string, readonly Transaction[]>> = {
  'value out of nowhere': concurrent([r(1, 7)]),
  'duplicate value': concurrent([append(1, 1)], [r(1, 1, 1)]),
  'incompatible orders': concurrent([append(1, 1)], [append(1, 2)], [r(1, 1, 2)], [r(1, 2, 1)]),
  'internal inconsistency': concurrent([append(1, 1), r(1)]),
  'lost value': sequential([append(1, 1)], [append(1, 2)], [r(1, 2)]),
  'aborted read (G1a)': [withOutcome('failed', ABORTED[0]!), ABORTED[1]!],
  'intermediate read (G1b)': concurrent([append(1, 1), append(1, 2)], [r(1, 1)]),
  'torn transaction': concurrent([append(1, 1), append(1, 2)], [append(1, 3)], [r(1, 1, 3, 2)]),
  'write cycle (G0)': concurrent(
    [append(1, 1), append(2, 1)],
    [append(1, 2), append(2, 2)],
    [r(1, 1, 2)],
    [r(2, 2, 1)],
  ),
  'circular information flow (G1c)': concurrent([append(1, 1), r(2, 1)], [append(2, 1), r(1, 1)]),
  'read skew (G-single)': concurrent([append(1, 1), append(2, 1)], [r(1, 1), r(2)]),
  'write skew (G2)': concurrent([r(1), append(2, 1)], [r(2), append(1, 1)]),
  'stale order (real time)': sequential([append(1, 1)], [r(1)], [r(1, 1)]),
}

describe('the list transaction checker', () => {
  for (const [name, history] of Object.entries(ANOMALIES))
    it(`finds: ${name}`, () => assert.ok(namesOf(history).includes(name), namesOf(history).join()))

  it('describes a cycle', () => {
    const history = ANOMALIES['read skew (G-single)']!
    assert.deepEqual(explain(history, anomaliesOf(history)).split('\n'), [
      'read skew (G-single): T0 appended 1 to key 1, which T1 read; T1 read key 2 before T0 appended 1.',
      '  T0: c0, ok: append 1 to 1, append 1 to 2',
      '  T1: c1, ok: read 1: [1], read 2: []',
    ])
  })

  it('explains where two reads diverge', () => {
    const history = ANOMALIES['incompatible orders']!
    const [first] = explain(history, anomaliesOf(history)).split('\n')
    assert.equal(first, 'incompatible orders: as value 1 of key 1, T3 read 2 and T2 read 1.')
  })

  it('allows concurrent transactions in any order', () => {
    assert.deepEqual(namesOf(concurrent([r(1, 1)], [append(1, 1)], [r(1)])), [])
  })

  it('allows a transaction with an unknown outcome to apply fully or not at all, but not partially', () => {
    const unknown = withOutcome('unknown', concurrent([append(1, 1), append(2, 1)])[0]!)
    assert.deepEqual(namesOf([unknown, ...sequential([r(1), r(2)], [r(1), r(2)])]), [])
    assert.deepEqual(namesOf([unknown, ...sequential([r(1), r(2)], [r(1, 1), r(2, 1)])]), [])
    assert.deepEqual(namesOf([unknown, ...sequential([r(1, 1), r(2)])]), ['read skew (G-single)'])
  })
})

/** What a random transaction does to each key, and how long it runs before and after it takes effect. */
const plans = (max: number): fc.Arbitrary<readonly Plan[]> =>
  fc.array(
    fc.record({
      operations: fc.array(fc.record({ isRead: fc.boolean(), key: fc.nat(2) }), {
        minLength: 1,
        maxLength: 3,
      }),
      before: fc.nat(4),
      after: fc.nat(4),
      outcome: fc.constantFrom('ok', 'ok', 'ok', 'failed', 'unknown', 'unknown and done'),
    }),
    { maxLength: max },
  )

interface Plan {
  readonly operations: readonly { readonly isRead: boolean; readonly key: number }[]
  readonly before: number
  readonly after: number
  readonly outcome: Transaction['outcome'] | 'unknown and done'
}

/** Executes transactions one after the other. */
function serial(all: readonly Plan[]): Transaction[] {
  const lists = new Map<number, readonly number[]>()
  let value = 0
  return all.map(({ operations, before, after, outcome }, moment): Transaction => {
    const isDone = outcome === 'ok' || outcome === 'unknown and done'
    const done = operations.map(({ isRead, key }): Operation => {
      const list = lists.get(key) ?? []
      if (isRead) return ['r', key, outcome === 'ok' ? list : null]
      value++
      if (isDone) lists.set(key, [...list, value])
      return ['append', key, value]
    })
    const isKnown = outcome === 'ok' || outcome === 'failed'
    return {
      client: `c${moment}`,
      operations: done,
      outcome: isKnown ? outcome : 'unknown',
      call: moment - before - 0.5,
      return: isKnown ? moment + after : Infinity,
    }
  })
}

/** Mutations that make a read incorrect. */
const MISTAKES: readonly ((list: readonly number[]) => readonly number[])[] = [
  (list) => list.slice(0, -1),
  (list) => list.toReversed(),
  (list) => [...list, list.length + 1],
]

/** Tries every order of transactions that did not fail. */
function isSerializable(
  left: readonly Transaction[],
  lists: ReadonlyMap<number, readonly number[]> = new Map(),
): boolean {
  if (left.every(({ outcome }) => outcome !== 'ok')) return true
  return left.some((next) => {
    if (left.some((other) => other.return < next.call)) return false
    const after = new Map(lists)
    for (const [type, key, value] of next.operations) {
      const list = after.get(key) ?? []
      if (type === 'append') after.set(key, [...list, value])
      else if (next.outcome === 'ok' && String(value ?? []) !== String(list)) return false
    }
    return isSerializable(
      left.filter((each) => each !== next),
      after,
    )
  })
}

describe('the list transaction checker, with random histories', () => {
  it('finds nothing in a serial execution', async () => {
    await fc.assert(
      fc.property(plans(60), (all) => {
        const history = serial(all)
        assert.equal(explain(history, anomaliesOf(history)), '')
      }),
      { seed: 1 },
    )
  })

  it('agrees with brute force when some reads are wrong', async () => {
    const verdicts = new Set<boolean>()
    const mistakes = fc.array(fc.record({ place: fc.nat(5), make: fc.constantFrom(...MISTAKES) }))
    await fc.assert(
      fc.property(plans(6), mistakes, (all, wrong) => {
        const history = serial(all)
        for (const { place, make } of wrong) {
          const transaction = history[place]
          if (transaction?.outcome !== 'ok') continue
          const operations = transaction.operations.map((each): Operation =>
            each[0] === 'r' ? ['r', each[1], make(each[2] ?? [])] : each,
          )
          history[place] = { ...transaction, operations }
        }
        const anomalies = anomaliesOf(history)
        const isValid = isSerializable(history.filter(({ outcome }) => outcome !== 'failed'))
        assert.equal(anomalies.length === 0, isValid, explain(history, anomalies))
        verdicts.add(isValid)
      }),
      { seed: 1, numRuns: 1000 },
    )
    assert.equal(verdicts.size, 2)
  })
})
