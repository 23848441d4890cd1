import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { showProgress } from '../../src/cli/output/progress.ts'
import { Collector } from './support/fake-context.ts'

describe('progress', () => {
  it('is a bar on a terminal, cleared at the end', () => {
    const terminal = new Collector()
    terminal.isTTY = true
    const progress = showProgress(terminal, 'Restoring', 10_000_000)
    progress.update(5_000_000, 1234)
    // Exceeding the estimate is not an error.
    progress.update(12_000_000, 2345)
    progress[Symbol.dispose]()
    assert.match(terminal.text, /Restoring █*░+ 0%/)
    assert.match(terminal.text, /100% 2,345 keys, 12 MB/)
    assert.ok(
      terminal.text.endsWith('\u001b[?25h') || terminal.text.includes('\u001b[?25h'),
      'the cursor is back',
    )
  })

  it('prints nothing elsewhere for a quick operation', () => {
    const log = new Collector()
    const progress = showProgress(log, 'Restoring', 10_000_000)
    progress.update(5_000_000)
    progress[Symbol.dispose]()
    assert.equal(log.text, '')
  })
})
