import assert from 'node:assert/strict'
import { chmodSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Level } from 'level'
import { ClassicLevel as SecondLevel } from 'second-level'
import { loadPrivateCopy, SECOND_COPY } from '../../src/workarounds/second-leveldb.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const MAIN = createRequire(import.meta.url).resolve('classic-level')

it('the lock file installs LevelDB twice', () => {
  assert.deepEqual(SECOND_COPY, { Level: SecondLevel })
})

describe('a private copy of LevelDB', needs('posix'), () => {
  const name = `balsa-leveldb-${process.geteuid?.()}`

  it('is a library of its own, and the same one each time', async () => {
    const parent = temporaryDirectory()
    const location = join(parent, 'database')
    // Within a process, a library knows only its own locks.
    await using original = new Level(location)
    await original.open()
    await using copy = new (loadPrivateCopy(MAIN, parent))(location)
    await copy.open()
    await assert.rejects(
      new (loadPrivateCopy(MAIN, parent))(location).open(),
      ({ cause }: { cause: { code: string } }) => cause.code === 'LEVEL_LOCKED',
    )
  })

  it('is not loaded from a shared directory, or through a link', () => {
    const [shared, linked] = [temporaryDirectory(), temporaryDirectory()]
    mkdirSync(join(shared, name))
    chmodSync(join(shared, name), 0o777)
    symlinkSync(temporaryDirectory(), join(linked, name))
    for (const parent of [shared, linked]) assert.throws(() => loadPrivateCopy(MAIN, parent), /not private/)
  })

  it('is not loaded if it is damaged', () => {
    const [intact, damaged] = [temporaryDirectory(), temporaryDirectory()]
    loadPrivateCopy(MAIN, intact)
    mkdirSync(join(damaged, name), 0o700)
    for (const file of readdirSync(join(intact, name))) writeFileSync(join(damaged, name, file), '')
    assert.throws(() => loadPrivateCopy(MAIN, damaged), /is damaged/)
  })
})
