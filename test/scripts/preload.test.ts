import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { temporaryDirectory } from '../support/temporary-directory.ts'

describe('a TypeScript program', () => {
  const program = join(temporaryDirectory(), 'program.ts')

  function run(source: string): string {
    writeFileSync(program, source)
    return spawnSync(process.execPath, [...RUN_TYPESCRIPT, program], { encoding: 'utf8' }).stdout.trim()
  }

  it('runs its current source even if an older version is cached', () => {
    for (const word of ['one', 'two', 'one'])
      assert.equal(run(`const word: string = '${word}'\nconsole.log(word)\n`), word)
  })

  it('keeps its compile cache in the clone', () => {
    const directory = run("console.log(process.getBuiltinModule('node:module').getCompileCacheDir())")
    assert.ok(directory.startsWith(join(import.meta.dirname, '../../.cache/compiled')), directory)
  })
})
