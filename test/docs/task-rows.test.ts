import assert from 'node:assert/strict'
import { it } from 'node:test'
import { EXPECTED, TASK_EXAMPLES } from '../example-effects/expected.ts'

it('test/example-effects/expected.ts has a row for each example that runs a task', () => {
  assert.deepEqual(Object.keys(EXPECTED).sort(), TASK_EXAMPLES.map(({ name }) => name).sort())
})
