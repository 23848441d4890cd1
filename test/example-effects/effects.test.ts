import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { EXPECTED, TASK_EXAMPLES } from './expected.ts'
import { ROOT } from './program.ts'
import { CONCURRENCY, faultsOf, runScenario } from './scenario.ts'

describe("an example's effects", { concurrency: CONCURRENCY }, () => {
  for (const example of TASK_EXAMPLES) {
    for (const fault of faultsOf(example)) {
      it(`${example.name} [${fault}]`, async () => {
        const { effects, exits } = await runScenario(example, fault, ROOT)
        const expected = EXPECTED[example.name]?.[fault]
        assert.equal(effects.map((effect) => effect[0]).join(''), expected)
        if (fault === 'none') assert.equal(exits[0], '0')
        assert.equal(exits[1], '0')
      })
    }
  }
})
