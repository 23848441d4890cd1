import assert from 'node:assert/strict'
import { chmodSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { isWorldAccessible, makePrivateDirectory } from '../../src/storage/private-directory.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

describe('a data directory', needs('posix'), () => {
  let base: string
  const modeOf = (path: string): number => statSync(path).mode & 0o777
  before(() => {
    base = temporaryDirectory()
  })

  it('is owner-only when new, unlike its parent directories', async () => {
    const data = join(base, 'srv', 'balsa')
    await NodeDisk.open(data)
    assert.equal(modeOf(data), 0o700)
    assert.equal(modeOf(join(base, 'srv')), 0o777 & ~process.umask())
  })

  it('keeps its existing permissions', () => {
    const data = join(base, 'shared')
    mkdirSync(data)
    chmodSync(data, 0o750)
    assert.equal(makePrivateDirectory(data), undefined)
    assert.equal(modeOf(data), 0o750)
    writeFileSync(join(base, 'file'), '')
    assert.throws(() => makePrivateDirectory(join(base, 'file')), { code: 'EEXIST' })
  })

  it('counts as world-accessible only if everyone can reach it', (t) => {
    // The user's own temporary directory may be private, as it is on macOS.
    const shared = mkdtempSync(join('/tmp', 'balsa-test-'))
    t.after(() => rmSync(shared, { recursive: true }))
    chmodSync(shared, 0o755)
    const data = join(shared, 'above', 'data')
    mkdirSync(data, { recursive: true })
    for (const [above, own, isOpen] of [
      [0o755, 0o755, true],
      [0o755, 0o750, false],
      [0o700, 0o755, false],
    ] as const) {
      chmodSync(join(shared, 'above'), above)
      chmodSync(data, own)
      assert.equal(isWorldAccessible(data), isOpen)
    }
  })
})
