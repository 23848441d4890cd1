import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { runChecks } from '../../scripts/checks/runner.mjs'
import { type Check, checksOf, findCheck } from '../../scripts/checks/table.mjs'
import { needs, program } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

describe(
  'the gate and npm run check, in a tree without git or packages',
  needs('posix', program('bash')),
  () => {
    const root = temporaryDirectory()
    before(() => {
      for (const path of ['.ci', 'scripts', 'src/console/api.ts', 'test/console/keys.test.ts'])
        cpSync(join(ROOT, path), join(root, path), { recursive: true })
    })

    const list = (program: string, args: string[]) =>
      spawnSync(program, [...args, '--list'], {
        cwd: root,
        env: { PATH: process.env.PATH },
        encoding: 'utf8',
      })
    const gate = (...args: string[]) => list('bash', ['.ci/run', ...args])
    const check = (...args: string[]) => list(process.execPath, ['scripts/checks/check.mjs', ...args])

    it('list the same gate for any change, starting with npm test', () => {
      const names = gate().stdout.trimEnd().split('\n')
      assert.deepEqual(
        names,
        checksOf('gate').map(({ name }) => name),
      )
      assert.equal(findCheck(names[0]!)!.command, 'npm test')
      writeFileSync(join(root, 'Dockerfile'), 'changed')
      assert.deepEqual(gate().stdout.trimEnd().split('\n'), names)
    })

    it('run the first tier for the named paths', () => {
      const { status, stdout } = check('src/console/api.ts', '--skip', 'mutants')
      assert.equal(status, 0)
      assert.match(stdout, /^to run:\n +verify +1 file\n +test +1 test file\n$/m)
    })

    it('say that there is no known base', () => {
      assert.match(check().stdout, /^no known base: .* --base REF.*\nnothing to run\n$/)
    })

    it('accept the names of checks', () => {
      const { stdout } = check(
        '--only',
        'kubernetes-token-rotation,transaction-cost,maelstrom-transactions',
        '--skip',
        'transaction-cost',
      )
      assert.deepEqual(stdout.match(/(?<=^ {2})\S+/gm), [
        'kubernetes-token-rotation',
        'maelstrom-transactions',
      ])
    })

    it('refuse mistakes', () => {
      for (const [{ status, stderr }, message] of [
        [gate('src'), /^Unexpected argument 'src'/],
        [check('missing'), /missing is not a file/],
        [check('--skip', 'simm'), /^There is no check "simm"/],
        [check('--only', 'sim', 'src'), /^--only cannot be combined/],
      ] as const) {
        assert.match(stderr, message)
        assert.equal(status, 2)
      }
    })
  },
)

describe('a run of checks', needs('posix', program('bash')), () => {
  async function run(...rows: Partial<Check>[]) {
    const checks = rows.map((row, i) => ({ ...findCheck('sim')!, name: `fake-${i}`, ...row }))
    const lines: string[] = []
    const print = (line: string): void => void lines.push(line)
    const machine = { isCommitted: () => false, print }
    return { exitCode: await runChecks(checks, machine), lines }
  }

  it('continues after a command fails or hangs, and adds up the counts', async () => {
    const { exitCode, lines } = await run(
      { command: 'echo failed: seed SEED; exit 1' },
      { command: 'sleep 50', timeoutSeconds: 0.1 },
      { command: 'echo 3 passed, 0 failed, 0 skipped' },
    )
    assert.deepEqual(
      [exitCode, ...lines.slice(-3)],
      [1, 'fake-0: failed: seed 1', 'fake-1: failed: timed out after 0.1 s', '3 passed, 2 failed, 0 skipped'],
    )
  })

  it('names a check that it skips because changes are not committed', async () => {
    const { exitCode, lines } = await run({ command: 'false', needsCommit: true })
    assert.match(lines.at(-2)!, /^skipped in fake-0: it needs a clean clone/)
    assert.deepEqual([exitCode, lines.at(-1)], [0, '0 passed, 0 failed, 1 skipped'])
  })
})
