import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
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
      const { status, stdout, stderr } = run(ROOT, 'verify.mjs', arg)
      assert.match(stdout + stderr, output)
      assert.doesNotMatch(stdout, /[✔✖]/)
      assert.equal(status, code)
    })

  it('checks the types of the named files and of their importers, also in the console', () => {
    const root = temporaryDirectory()
    mkdirSync(join(root, 'src/console/ui'), { recursive: true })
    const compilerOptions = { lib: ['es5'], types: [], allowImportingTsExtensions: true, noEmit: true }
    const config = JSON.stringify({ compilerOptions, include: ['*'] })
    for (const [file, text] of Object.entries({
      'tsconfig.json': config,
      'changed.ts': 'export const count = 1',
      'importer.ts': "import { count } from './changed.ts'\nexport const text: string = count",
      'orphan.ts': "export { gone } from './deleted.ts'",
      'unrelated.ts': 'export const text: string = 1',
      'src/console/ui/tsconfig.json': config,
      'src/console/ui/page.tsx': 'export const text: string = 1',
    }))
      writeFileSync(join(root, file), text)
    const { status, stdout } = run(
      root,
      'checks/types.mjs',
      'changed.ts',
      'deleted.ts',
      'src/console/ui/page.tsx',
    )
    assert.deepEqual(stdout.match(/^[\w/.]+(?=\()/gm), [
      'importer.ts',
      'orphan.ts',
      'src/console/ui/page.tsx',
    ])
    assert.equal(status, 1)
  })
})
