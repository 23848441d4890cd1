import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { failureOf, runCatcher } from '../../../campaigns/mutants/catch.ts'
import { model, tests } from '../../../campaigns/mutants/mutant.ts'
import { line, table } from '../../../campaigns/mutants/report.ts'

const ROOT = fileURLToPath(new URL('../../..', import.meta.url))

for (const caughtBy of [model(3), tests('raft/model-network')]) {
  describe(`a catcher (${caughtBy.kind}) that runs out of time`, () => {
    it('neither catches a mutant nor lets it survive', async ({ signal }) => {
      const result = await runCatcher(ROOT, caughtBy, signal, 1)
      assert.deepEqual(result, { caught: undefined, timedOut: true })
      const mutant = { name: 'slow', mistake: '', edits: [], caughtBy }
      const verdict = { ...result, mutant, invalid: undefined, seconds: 1 }
      assert.match(line(verdict), /^✖ slow: ran out of time/)
      assert.match(table([verdict]), /ran out of time/)
      assert.match(line({ ...verdict, timedOut: false }), /^✖ slow: survived/)
    })

    it('fails the unchanged source', async ({ signal }) => {
      assert.equal(failureOf(await runCatcher(ROOT, caughtBy, signal, 1)), 'ran out of time')
    })
  })
}
