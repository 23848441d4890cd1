import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { check } from '../../src/tools/check/check.ts'
import { startStateOf } from '../../src/tools/check/explain.ts'
import { appendModel } from '../../src/tools/check/models/append.ts'
import { kvModel } from '../../src/tools/check/models/kv.ts'
import { registerModel } from '../../src/tools/check/models/register.ts'
import { Search } from '../../src/tools/check/search.ts'
import type { Model, Operation } from '../../src/tools/check/types.ts'
import { Rng } from './support/builder.ts'
import {
  appendWorkload,
  kvWorkload,
  linearizableHistory,
  registerWorkload,
  corrupted,
  type Workload,
} from './support/generate.ts'
import { appendMachine, bruteForce, kvMachine, registerMachine } from './support/oracle.ts'

/** These histories are checked against brute force, so they are short and numerous. */
const SMALL_HISTORIES = 4000

/** The revisions of small histories stay below this. */
const REVISIONS = 14

/**
 * The maximum number of optional operations for which every subset is tried. Above that, the search itself decides.
 */
const FEW = 4

interface Case<State, Input, Output> {
  readonly model: Model<State, Input, Output>
  readonly workload: Workload<unknown, Input, Output>
}

function testModel<State, Input, Output>({ model, workload }: Case<State, Input, Output>): void {
  describe(`random histories for model ${model.name}`, () => {
    it('are linearizable if they come from a real execution', () => {
      for (let seed = 1; seed <= 60; seed++) {
        const history = linearizableHistory(workload, new Rng(seed), 150, 5)
        assert.equal(check(history, model).verdict, 'linearizable', `seed ${seed}`)
      }
    })

    it('get the same verdict as brute force', () => {
      const verdicts = { linearizable: 0, violation: 0, undecided: 0 }
      for (let seed = 1; seed <= SMALL_HISTORIES; seed++) {
        const chance = new Rng(seed)
        const real = linearizableHistory(workload, chance, 2 + chance.below(6), 3)
        const history = seed % 4 === 0 ? real : corrupted(workload, chance, real)
        const { verdict } = check(history, model)
        const expected = bruteForce(workload.machine, history) ? 'linearizable' : 'violation'
        assert.equal(verdict, expected, `seed ${seed}: ${JSON.stringify(history, null, 1)}`)
        verdicts[verdict]++
      }
      // Both verdicts must be common for the comparison to be meaningful.
      assert.ok(verdicts.violation > SMALL_HISTORIES / 8, JSON.stringify(verdicts))
      assert.ok(verdicts.linearizable > SMALL_HISTORIES / 4, JSON.stringify(verdicts))
    })

    it('yield minimal windows: illegal, but legal if any one operation had not happened', () => {
      let windows = 0
      for (let seed = 1; seed <= 300; seed++) {
        const chance = new Rng(seed)
        const history = corrupted(workload, chance, linearizableHistory(workload, chance, 40, 4))
        for (const { window } of check(history, model).violations) {
          windows++
          assert.equal(window.minimal, true)
          const { operations, context } = window
          const isIllegal = (some: typeof operations): boolean =>
            check([...some, ...context], model).violations.length > 0
          assert.ok(isIllegal(operations), `seed ${seed}: the window is legal`)
          for (const left of operations) {
            const rest = operations.filter((operation) => operation !== left)
            const optional = model.observes(left.input, left.output) ? context : [...context, left]
            assert.ok(
              isLegal(model, rest, optional, startStateOf(model, window)),
              `seed ${seed}: one operation is not needed`,
            )
          }
        }
      }
      assert.ok(windows > 50, `${windows} windows`)
    })
  })
}

/** Whether there is a legal order of all required operations and some of the optional ones. */
function isLegal<State, Input, Output>(
  model: Model<State, Input, Output>,
  operations: readonly Operation<Input, Output>[],
  optional: readonly Operation<Input, Output>[],
  start: State,
): boolean {
  if (optional.length > FEW) {
    return (
      new Search(model, [...operations, ...optional], { optional: new Set(optional), start }).run(
        1_000_000,
      ) === 'legal'
    )
  }
  const choices = optional.reduce<Operation<Input, Output>[][]>(
    (all, one) => [...all, ...all.map((some) => [...some, one])],
    [[]],
  )
  return choices.some(
    (chosen) => new Search(model, [...operations, ...chosen], { start }).run(1_000_000) === 'legal',
  )
}

testModel({
  model: registerModel,
  workload: registerWorkload(registerMachine),
})
testModel({ model: appendModel, workload: appendWorkload(appendMachine) })
testModel({
  model: kvModel,
  workload: kvWorkload(kvMachine(REVISIONS)),
})
