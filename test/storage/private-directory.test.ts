import assert from 'node:assert/strict'
import { chmodSync, mkdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { makePrivateDirectory } from '../../src/storage/private-directory.ts'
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

  it('creates and copies databases without access for others', async (t) => {
    const umask = process.umask(0o002)
    t.after(() => process.umask(umask))
    const disk = await NodeDisk.open(temporaryDirectory())
    chmodSync(disk.path, 0o755)
    const options = { createIfMissing: true, writeBufferSize: 65_536, cacheSize: 65_536 }
    await (await disk.openDatabase('state-1', options)).close()
    assert.equal(modeOf(join(disk.path, 'state-1')), 0o770)
    chmodSync(join(disk.path, 'state-1'), 0o775)
    await disk.copyDatabase('state-1', 'state-2')
    assert.equal(modeOf(join(disk.path, 'state-2')), 0o770)

    // The directory's group need not be that of its databases.
    chmodSync(disk.path, 0o750)
    writeFileSync(join(disk.path, 'identity'), '')
    await disk.copyDatabase('state-1', 'state-3')
    await NodeDisk.open(disk.path)
    assert.equal(modeOf(join(disk.path, 'state-3')), 0o775)
  })

  it("denies others access to a node's existing databases, and changes nothing else", async () => {
    const [data, elsewhere] = [temporaryDirectory(), temporaryDirectory()]
    const own = ['log', 'log-2', 'state-1', 'damaged-1', 'damaged-1-state-1'].map((name) => join(data, name))
    const others = [data, elsewhere, join(data, 'logs')]
    for (const path of [...own, ...others]) {
      mkdirSync(path, { recursive: true })
      chmodSync(path, 0o2775)
    }
    symlinkSync(elsewhere, join(data, 'log-3'))
    const modesOf = (paths: string[]) => new Set(paths.map((path) => statSync(path).mode & 0o7777))
    // So far, it could be /var.
    await NodeDisk.open(data)
    assert.deepEqual(modesOf(own), new Set([0o2775]))

    writeFileSync(join(data, 'identity'), '')
    await NodeDisk.open(data)
    assert.deepEqual([modesOf(own), modesOf(others)], [new Set([0o2770]), new Set([0o2775])])
  })
})
