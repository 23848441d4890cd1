import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { SourceLocator } from '../../campaigns/mutants/source-locator.ts'
import { DROP_EVENT, EARLY_DEADLINE } from '../../campaigns/robustness/mutant.ts'

describe('the robustness campaign', () => {
  it('has controls whose bugs apply to the current source', () => {
    const locator = new SourceLocator(fileURLToPath(new URL('../..', import.meta.url)))
    // The locator tolerates renames, so an outdated edit can match unrelated code in another file.
    for (const bug of [DROP_EVENT, EARLY_DEADLINE])
      assert.deepEqual([...locator.edit([bug]).keys()], [bug.file])
  })
})
