import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { model, type Mutant, swarm, tests } from '../../../campaigns/mutants/mutant.ts'
import { affectedBy } from '../../../campaigns/mutants/selection.ts'
import { MUTANTS } from '../../../campaigns/mutants/table.ts'
import { COUNTERS } from '../../../campaigns/mutants/table/counters.ts'
import { ROOT } from '../../../scripts/checks/needs.mjs'
import { mutantOf, treeOf } from './support.ts'

describe('the mutants of a change', () => {
  const root = treeOf({
    'src/a.ts': 'one(1)',
    'src/moved.ts': 'two(2); three(3)',
    'test/a.test.ts': "import './helper.ts'\nimport '../src/other.ts'",
    'campaigns/mutants/simulation-run.ts': "import '../sim/scenario.ts'",
  })
  const mutants = [
    mutantOf('one(1)', tests('a')),
    mutantOf('two(2)', swarm()),
    mutantOf('three(3)', model(3)),
  ]
  const namesFor = async (file: string, among: Mutant[] = mutants) =>
    (await affectedBy(root, among, [file])).map(({ name }) => name)

  for (const [file, names] of [
    ['src/a.ts', ['one(1)']],
    ['src/moved.ts', ['two(2)', 'three(3)']],
    ['src/other.ts', []],
    ['test/a.test.ts', ['one(1)']],
    ['test/helper.ts', ['one(1)']],
    ['campaigns/sim/scenario.ts', ['two(2)']],
    ['campaigns/mutants/table/deleted.ts', []],
    ['campaigns/mutants/runner.ts', ['one(1)', 'two(2)', 'three(3)']],
  ] as const)
    it(`to ${file} are ${names.join(', ') || 'none'}`, async () => {
      assert.deepEqual(await namesFor(file), names)
    })

  it('include any that no longer applies', async () => {
    assert.deepEqual(await namesFor('src/other.ts', [mutantOf('gone(4)')]), ['gone(4)'])
  })

  it('to a table are those that it defines', async () => {
    const among = [MUTANTS[0]!, ...COUNTERS]
    assert.deepEqual(await affectedBy(ROOT, among, ['campaigns/mutants/table/counters.ts']), COUNTERS)
  })
})
