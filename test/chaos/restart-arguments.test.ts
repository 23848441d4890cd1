import assert from 'node:assert/strict'
import { it } from 'node:test'
import { quoteForSh } from '../../src/cli/input/shell-words.ts'
import { restartArguments } from '../../src/tools/chaos/local/processes.ts'

it('restarts a node without a shell on Windows', () => {
  const words = ['C:\\Program Files\\node.exe', 'serve', '', "C:\\O'Brien & %OS%\\", '--id=n1']
  assert.deepEqual(restartArguments(words.map(quoteForSh).join(' '), 'win32'), words)
})
