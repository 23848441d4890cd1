import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import type { ApplyResult, CommandResult, KeyRecord, Operation, StateMachine } from '../../src/kv/types.ts'
import { type KeyRange, WHOLE_RANGE } from '../../src/wire/keys/range.ts'
import { stepResultsOf, type StepResult } from '../../src/wire/keys/transaction.ts'
import type { Comparison, Condition, Step, Transaction } from '../../src/wire/types.ts'
import { bytes, changesOf, presentOf, Replica, restore, rollBack } from './support.ts'

const RESPONSE_BYTES = 100_000
const KEYS = ['a', 'a/1', 'a/2', 'a/3', 'b', 'b/1', 'c', 'd']

const key = fc.constantFrom(...KEYS).map(bytes)
const value = fc.nat(20).map((n) => bytes(`${n}`))
const range: fc.Arbitrary<KeyRange> = fc.oneof(
  key.map((from) => ({ from, to: Buffer.concat([from, Buffer.alloc(1)]) })),
  fc.record({ from: fc.oneof(key, fc.constant(bytes(''))), to: fc.option(key, { nil: undefined }) }),
)
const comparison = fc.constantFrom<Comparison>('equal', 'notEqual', 'less', 'greater', 'atMost', 'atLeast')
const condition: fc.Arbitrary<Condition> = fc.oneof(
  fc
    .tuple(range, comparison, value, fc.constantFrom('value' as const, 'integer' as const))
    .map(([where, how, operand, subject]) => ({
      ...where,
      subject,
      comparison: how,
      with: operand,
    })),
  fc
    .tuple(
      range,
      comparison,
      fc.constantFrom('version' as const, 'createRevision' as const, 'modRevision' as const),
      fc.oneof(fc.constant(0), fc.nat(30)),
    )
    .map(([where, how, subject, operand]) => ({ ...where, subject, comparison: how, with: operand })),
)
const leaf: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({ type: fc.constant('put' as const), key, value, previous: fc.boolean() }),
  },
  {
    weight: 2,
    arbitrary: fc
      .tuple(range, fc.boolean())
      .map(([where, previous]) => ({ type: 'delete' as const, ...where, previous })),
  },
  {
    weight: 3,
    arbitrary: fc
      .tuple(range, fc.nat(3), fc.boolean(), fc.boolean())
      .map(([where, limit, reverse, total]) => ({
        ...WHOLE_RANGE,
        type: 'range' as const,
        ...where,
        limit,
        reverse,
        total,
      })),
  },
)
function transactionOf(step: fc.Arbitrary<Step>): fc.Arbitrary<Transaction> {
  return fc.record({
    conditions: fc.array(condition, { maxLength: 2 }),
    then: fc.array(step, { maxLength: 4 }),
    otherwise: fc.array(step, { maxLength: 3 }),
  })
}
const inner = transactionOf(leaf).map((body): Step => ({ type: 'transaction', ...body }))
const transaction = transactionOf(fc.oneof({ weight: 5, arbitrary: leaf }, { weight: 1, arbitrary: inner }))
/** Transaction semantics before the `EtcdRules` feature level, after it, and under etcd's rules. */
const RULES = ['old', 'new', 'etcd'] as const
const action = fc.oneof(
  { weight: 8, arbitrary: transaction },
  { weight: 1, arbitrary: fc.constantFrom('checkpoint' as const, 'restart' as const, 'tidy' as const) },
)

const actions = fc.array(action, { minLength: 20, maxLength: 60 })

/** A simple model of the store. */
class Model {
  revision = 1
  keys = new Map<string, KeyRecord>()

  /** The result of each transaction's conditions before the first write. */
  readonly #decided = new Map<Transaction, boolean>()

  /** The results, or undefined if the transaction might change a key twice. */
  apply(body: Transaction, isEtcd: boolean): { succeeded: boolean; results: StepResult[] } | undefined {
    for (const writes of this.#paths(body)) {
      const puts = writes.flatMap((step) => (step.type === 'put' ? [String(step.key)] : []))
      if (new Set(puts).size < puts.length) return undefined
      const isDeleted = (name: string): boolean =>
        writes.some((step) => step.type === 'delete' && isIn(name, step))
      if (puts.some(isDeleted)) return undefined
    }
    this.#decided.clear()
    if (isEtcd) this.#decide(body)
    const next = this.revision + 1
    return this.#run(body, next)
  }

  #decide(body: Transaction): void {
    const succeeded = this.#allHold(body)
    this.#decided.set(body, succeeded)
    for (const step of succeeded ? body.then : body.otherwise)
      if (step.type === 'transaction') this.#decide(step)
  }

  #allHold({ conditions }: Transaction): boolean {
    return conditions.every((each) => {
      const found = this.#in(each).map(([, record]) => record)
      if (found.length === 0) return each.subject !== 'value' && holds(0, each)
      return found.every((record) =>
        holds(
          each.subject === 'value'
            ? String(record.value)
            : each.subject === 'integer'
              ? Number(String(record.value))
              : record[each.subject],
          each,
        ),
      )
    })
  }

  /** The writes on every possible path through a transaction. */
  #paths({ then, otherwise }: Transaction): Step[][] {
    const ofSteps = (steps: readonly Step[]): Step[][] =>
      steps.reduce<Step[][]>(
        (ways, step) => {
          const more = step.type === 'transaction' ? this.#paths(step) : [[step]]
          return ways.flatMap((way) => more.map((each) => [...way, ...each]))
        },
        [[]],
      )
    return [...ofSteps(then), ...ofSteps(otherwise)]
  }

  #in(where: KeyRange): [string, KeyRecord][] {
    return [...this.keys].filter(([name]) => isIn(name, where)).sort(([a], [b]) => (a < b ? -1 : 1))
  }

  #run(body: Transaction, next: number): { succeeded: boolean; results: StepResult[] } {
    const succeeded = this.#decided.get(body) ?? this.#allHold(body)
    const results = (succeeded ? body.then : body.otherwise).map((step): StepResult => {
      if (step.type === 'transaction') return { type: 'transaction', ...this.#run(step, next) }
      if (step.type === 'put') {
        const name = String(step.key)
        const before = this.keys.get(name)
        const { createRevision = next, version = 0 } = before ?? {}
        this.revision = next
        const record = {
          value: step.value,
          createRevision,
          modRevision: next,
          version: version + 1,
          lease: 0n,
        }
        this.keys.set(name, record)
        return { type: 'put', previous: step.previous && before ? { key: step.key, ...before } : undefined }
      }
      const found = this.#in(step)
      const entries = found.map(([name, record]) => ({ key: bytes(name), ...record }))
      if (step.type === 'delete') {
        for (const [name] of found) this.keys.delete(name)
        if (found.length > 0) this.revision = next
        return { type: 'delete', deleted: found.length, previous: step.previous ? entries : [] }
      }
      if (step.reverse) entries.reverse()
      const limit = step.limit || Infinity
      const [more, count] = [entries.length > limit, step.total ? entries.length : 0]
      const rest = more || count > 0 ? { more, count } : undefined
      return { type: 'range', revision: this.revision, entries: entries.slice(0, limit), rest }
    })
    return { succeeded, results }
  }
}

function isIn(name: string, { from, to }: KeyRange): boolean {
  return name >= String(from) && (to === undefined || name < String(to))
}

function holds(found: string | number | bigint, { comparison: how, with: operand }: Condition): boolean {
  const wanted = typeof found === 'string' ? String(operand) : Number(String(operand))
  if (how === 'equal') return found === wanted
  if (how === 'notEqual') return found !== wanted
  if (how === 'atMost') return found <= wanted
  if (how === 'atLeast') return found >= wanted
  return how === 'less' ? found < wanted : found > wanted
}

/** Normalizes a value for comparison: plain buffers and no empty fields. */
function plain(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString()
  if (Array.isArray(value)) return value.map(plain)
  if (typeof value !== 'object' || value === null) return value
  const fields = Object.entries(value).filter(([, field]) => field !== undefined)
  return Object.fromEntries(fields.map(([name, field]) => [name, plain(field)]))
}

/** Everything that a stale read can see, also while an entry is partly applied. */
function readAll(machine: StateMachine): unknown {
  const range = machine.readRange(
    { ...WHOLE_RANGE, from: bytes(''), to: undefined, total: true },
    0,
    RESPONSE_BYTES,
  )
  const found = range.advance(Infinity)!
  assert.ok('rest' in found)
  const keys = machine.readAt(KEYS.map(bytes), machine.revision, RESPONSE_BYTES).advance(Infinity)
  return plain([found.rest, [...found.entries], keys])
}

function isDone(result: ApplyResult): result is CommandResult {
  return result !== undefined && 'succeeded' in result
}

describe('transactions against a plain model', () => {
  it('have the same responses and effects, across checkpoints, cleaning and restarts', async () => {
    const met = { refused: 0, succeeded: 0, not: 0, nothing: 0, parts: 0 }
    await fc.assert(
      fc.property(fc.constantFrom(...RULES), actions, async (rules, actions) => {
        const tuning = { rowChanges: 3, cacheBytes: 500, maxTombstones: 1, workPerTurn: 1 }
        const replica = await Replica.create({}, tuning)
        const { log, store } = replica
        if (rules !== 'old') replica.raise()
        const etcdRules = rules === 'etcd'
        let { machine } = replica
        const model = new Model()
        const checkpoint = (): void => {
          const frozen = machine.freeze()
          if (frozen === undefined) return
          store.write(changesOf(frozen))
          machine.checkpointWritten()
        }
        for (const each of actions) {
          if (each === 'checkpoint') checkpoint()
          else if (each === 'tidy') while (machine.tidy());
          else if (each === 'restart') {
            rollBack(store)
            machine = await restore(store, {}, tuning)
            for (const entry of log.entries.slice(machine.applied.index)) machine.apply(entry)
          } else {
            const before = machine.revision
            const operation: Operation = {
              type: 'transaction',
              ...each,
              maxAnswerBytes: RESPONSE_BYTES,
              etcdRules,
            }
            const entry = log.command(operation)
            const hash = machine.stateHash()
            const seen = readAll(machine)
            let result = machine.applyPart(entry)
            while (result === undefined) {
              met.parts++
              assert.deepEqual([machine.isBusy, machine.revision, machine.stateHash()], [true, before, hash])
              if (met.parts % 3 === 0) assert.deepEqual(readAll(machine), seen)
              machine.tidy()
              checkpoint()
              result = machine.applyPart(entry)
            }
            const expected = model.apply(each, etcdRules)
            assert.equal(machine.revision, model.revision)
            if (expected === undefined) {
              assert.ok(result !== undefined && 'code' in result, 'it is refused')
              met.refused++
              continue
            }
            assert.ok(isDone(result), 'it is not refused')
            assert.equal(result.succeeded, expected.succeeded)
            assert.deepEqual(plain(stepResultsOf({ bytes: result.results!.bytes })), plain(expected.results))
            met[expected.succeeded ? 'succeeded' : 'not']++
            if (machine.revision === before) met.nothing++
          }
          for (const name of KEYS)
            assert.deepEqual(plain(presentOf(machine, name)), plain(model.keys.get(name)), name)
        }
      }),
      { seed: 22, numRuns: 80 },
    )
    for (const [what, count] of Object.entries(met)) assert.ok(count > 120, `${what}: ${count}`)
  })
})
