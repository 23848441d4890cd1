import assert from 'node:assert/strict'
import { it } from 'node:test'
import { differencesOf } from '../../campaigns/released-examples/differences.ts'
import type { Entry } from '../../src/index.ts'
import type { Outcome } from '../example-effects/scenario.ts'

const record = (token: string, lease?: string) => ({ keyText: 'a/done', text: () => token, lease }) as Entry

it("reports what a user would notice about a released example's outcome", () => {
  const before: Outcome = { effects: ['A'], exits: ['0', '0'], keys: [record('7')], entries: [4, 1] }
  const cases: [Partial<Outcome>, ...string[]][] = [
    [{ keys: [record('9')], entries: [4, 0] }],
    [{ effects: ['A', 'B'] }, 'effects: A → A, B'],
    [{ exits: ['3', '0'] }, 'exits: 0, 0 → 3, 0'],
    [{ keys: [] }, 'keys: a/done=TOKEN → none'],
    [{ keys: [record('7', '1')] }, 'keys: a/done=TOKEN → a/done=TOKEN (expires)'],
    [{ entries: [2, 3] }, 'entries: 4, 1 → 2, 3'],
  ]
  for (const [change, ...expected] of cases)
    assert.deepEqual(differencesOf(before, { ...before, ...change }, 'none'), expected)
})
