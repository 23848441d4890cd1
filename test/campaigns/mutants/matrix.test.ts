import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { recordMatrix, resultOf, type Trial } from '../../../campaigns/mutants/matrix.ts'
import { runStep, skippedOutcome } from '../../../scripts/checks/step.mjs'
import { findCheck } from '../../../scripts/checks/table.mjs'
import { needs, program } from '../../support/needs.ts'
import { mutantOf, treeOf } from './support.ts'

describe('the record of which checks catch each mutant', needs('posix', program('bash')), () => {
  async function record(commands: Record<string, string>, build = '') {
    const root = treeOf({ 'src/a.ts': 'one two', 'scripts/bootstrap.mjs': build })
    const checks = Object.entries(commands).map(([name, command]) => ({
      ...findCheck('sim')!,
      name,
      command,
    }))
    const file = join(root, '.cache', 'mutants.json')
    const lines: string[] = []
    const mutants = [mutantOf('one'), mutantOf('two')]
    await recordMatrix(root, { mutants, checks, file, print: (line) => void lines.push(line) })
    const { trials } = JSON.parse(readFileSync(file, 'utf8')) as { trials: Trial[] }
    return { lines, results: trials.map(({ mutant, check, result }) => `${check} ${result} ${mutant}`) }
  }

  it('has every pair, and names the mutants that only one check catches', async () => {
    const { lines, results } = await record({ broad: 'grep "one two" src/a.ts', narrow: 'grep one src/a.ts' })
    assert.deepEqual(results, [
      'broad caught one',
      'narrow caught one',
      'broad caught two',
      'narrow missed two',
    ])
    assert.deepEqual(lines.slice(-2), [
      'broad: 2 caught, 0 unknown; caught by no other: two',
      'narrow: 1 caught, 0 unknown; caught by no other: none',
    ])
  })

  it('refuses what would fail whatever a mutant does', async () => {
    await assert.rejects(record({ broken: 'false' }), /broken on the unchanged source did not pass/)
    await assert.rejects(record({ fine: 'true' }, 'process.exit(1)'), /the build of one did not pass/)
    await assert.rejects(record({ verify: 'true' }), /verify notices any mutant/)
  })

  it('draws no conclusion from a timeout or a skip', async () => {
    const timedOut = await runStep('exec sleep 50', { env: process.env, limitSeconds: 0.01, onLine() {} })
    assert.deepEqual([timedOut, skippedOutcome('no Go')].map(resultOf), ['unknown', 'unknown'])
  })
})
