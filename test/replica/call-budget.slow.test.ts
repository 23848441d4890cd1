import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { run } from '../support/programs.ts'
import type { Calls, RequestCalls } from './support/count-calls.ts'

/**
 * The maximum number of function calls in src/, outside src/rpc/, for one request through the etcd API to a quiet
 * cluster. Such code is rarely optimized yet, so its time follows its calls, and calls can be counted exactly. Lower a budget
 * when the path gets shorter. `BALSA_SHOW_CALLS=40` prints the 40 most called functions.
 */
const BUDGETS = {
  put: { leader: 1100, follower: 670 },
  get: { leader: 530, follower: 205 },
  'put at a follower': { leader: 1145, follower: 840 },
  'get at a follower': { leader: 160, follower: 410 },
}

const PROGRAM = fileURLToPath(new URL('support/count-calls.ts', import.meta.url))
const { BALSA_SHOW_CALLS } = process.env

describe('the function calls of a request', () => {
  let counted: Record<string, RequestCalls>
  before(async () => {
    // Optimized code does not count the calls that it has inlined.
    const output = await run(process.execPath, ['--max-opt=0', ...RUN_TYPESCRIPT, PROGRAM])
    counted = JSON.parse(output) as typeof counted
  })

  for (const [request, budgets] of Object.entries(BUDGETS)) {
    for (const role of ['leader', 'follower'] as const) {
      it(`a ${request} stays within its budget at the ${role}`, () => {
        const calls = counted[request]![role]
        const total = Object.values(calls).reduce((sum, count) => sum + count, 0)
        const report = `${request} at the ${role}: ${total} calls, budget ${budgets[role]}\n${breakdown(calls)}`
        if (BALSA_SHOW_CALLS !== undefined) console.log(report)
        assert.ok(total > 0 && total <= budgets[role], report)
      })
    }
  }
})

/** Lists the calls by directory, and the most called functions. */
function breakdown(calls: Calls): string {
  const directories: Calls = {}
  for (const [name, count] of Object.entries(calls)) {
    const directory = name.split(/[/ ]/)[0]!
    directories[directory] = (directories[directory] ?? 0) + count
  }
  const lines = (of: Calls): string[] =>
    Object.entries(of)
      .sort(([, a], [, b]) => b - a)
      .map(([name, count]) => `${String(count).padStart(6)} ${name}`)
  const shown = Math.max(25, Number(BALSA_SHOW_CALLS) || 0)
  return [...lines(directories), '', ...lines(calls).slice(0, shown)].join('\n')
}
