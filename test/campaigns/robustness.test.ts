import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { SourceLocator } from '../../campaigns/mutants/source-locator.ts'
import { DROP_EVENT } from '../../campaigns/robustness/mutant.ts'

describe('the robustness campaign', () => {
  it('has a control whose bug applies to the current source', () => {
    const edited = new SourceLocator(fileURLToPath(new URL('../..', import.meta.url))).edit([DROP_EVENT])
    assert.equal([...edited].length, 1)
  })
})
