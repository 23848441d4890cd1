import assert from 'node:assert/strict'
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BENCHMARKS, CAMPAIGNS, findProgram } from '../../scripts/lib/programs.mjs'

const ROOT = join(import.meta.dirname, '..', '..')

describe('npm run bench and npm run campaign', () => {
  it('offer every campaign, and only programs that exist', () => {
    assert.deepEqual(Object.keys(CAMPAIGNS).sort(), readdirSync(join(ROOT, 'campaigns')).sort())
    for (const [file] of Object.values({ ...BENCHMARKS, ...CAMPAIGNS }))
      assert.ok(existsSync(join(ROOT, file)), file)
  })

  it('pass the remaining arguments to the named program', () => {
    assert.deepEqual(findProgram('bench', ['etcd', '--duel']), {
      file: 'bench/etcd/main.ts',
      args: ['--duel'],
    })
  })

  it('say how to run a check that is not a campaign', () => {
    const found = findProgram('campaign', ['maelstrom-transactions'])
    assert.ok(found && 'help' in found)
    assert.match(found.help, /npm run check -- --only maelstrom-transactions$/)
  })

  it('run the load generator if no benchmark is named', () => {
    for (const args of [[], ['--ops', 'put'], ['-p', '30']])
      assert.deepEqual(findProgram('bench', args), { file: 'bench/main.ts', args })
  })

  it('list the names on request, and fail on an unknown one', () => {
    for (const [args, exitCode] of [
      [[], 0],
      [['--help'], 0],
      [['simm'], 2],
    ] as const) {
      const found = findProgram('campaign', [...args])
      assert.ok(found && 'help' in found)
      assert.match(found.help, /^ {2}sim /m)
      assert.equal(found.exitCode, exitCode)
    }
  })
})
