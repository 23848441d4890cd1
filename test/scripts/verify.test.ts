import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { ROOT } from '../../scripts/checks/needs.mjs'
import { temporaryDirectory } from '../support/temporary-directory.ts'

function run(cwd: string, script: string, ...args: string[]) {
  const env = { PATH: process.env.PATH }
  return spawnSync(process.execPath, [join(ROOT, 'scripts', script), ...args], { cwd, env, encoding: 'utf8' })
}

describe('npm run verify', () => {
  for (const [arg, code, output] of [
    ['--help', 0, /^Usage: npm run verify/],
    ['--fxi', 2, /^Unknown option '--fxi'/],
    [join('..', 'outside.ts'), 2, /outside\.ts is not a file/],
  ] as const)
    it(`checks nothing with ${arg}`, () => {
      const { status, stdout, stderr } = run(ROOT, 'verify.ts', arg)
      assert.match(stdout + stderr, output)
      assert.doesNotMatch(stdout, /[✔✖]/)
      assert.equal(status, code)
    })

  it('finds clocks, promises and workarounds where they do not belong', () => {
    const root = temporaryDirectory()
    for (const file of ['oxlint.config.ts', 'scripts/checks/lint-plugin.ts'])
      cpSync(join(ROOT, file), join(root, file))
    symlinkSync(join(ROOT, 'node_modules'), join(root, 'node_modules'), 'junction')
    writeFileSync(join(root, 'package.json'), '{ "type": "module" }')
    const flags = "export { setFlagsFromString as set } from 'node:v8'"
    const files = {
      'src/raft/awaits.ts': 'export const wait = async () => {}',
      'src/raft/clock.ts': 'export const now = Date.now()',
      'src/raft/promise.ts': 'export type Later = Promise<void>',
      'src/raft/random.ts': 'export const chance = Math.random()',
      'src/server/flags.ts': flags,
      'src/server/vm.ts': "export const vm = import('node:vm')",
    }
    for (const [file, text] of Object.entries({ ...files, 'src/workarounds/flags.ts': flags })) {
      mkdirSync(dirname(join(root, file)), { recursive: true })
      writeFileSync(join(root, file), text)
    }
    const oxlint = join(ROOT, 'node_modules/oxlint/bin/oxlint')
    const { stdout } = spawnSync(process.execPath, [oxlint, '--format=unix', 'src'], {
      cwd: root,
      encoding: 'utf8',
    })
    const refused = new Set(stdout.match(/^src[^:]+(?=:.*no-restricted-)/gm))
    assert.deepEqual([...refused].sort(), Object.keys(files), stdout)
  })
})
