import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, readdir, rm, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { before, describe, it } from 'node:test'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { systemClock } from '../../src/common/clock.ts'
import { DamagedDataError, DiskError, DiskFullError, WrongDirectoryError } from '../../src/common/errors.ts'
import { openDataDirectory } from '../../src/storage/data-directory.ts'
import { openFailure, writeFailure } from '../../src/storage/disk-failure.ts'
import { NodeDisk } from '../../src/storage/node-disk.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const N1 = { nodeId: 'n1', clusterName: 'balsa', members: ['n1', 'n2', 'n3'], clock: systemClock() }
const OPTIONS = { createIfMissing: true, writeBufferSize: 1 << 20, cacheSize: 1 << 20 }
const APPENDER = join(import.meta.dirname, 'appender.ts')

describe('NodeDisk', () => {
  let base: string
  let count = 0
  before(async () => (base = temporaryDirectory()))
  const newPath = () => join(base, String(++count), 'data')

  it(
    'keeps every acknowledged append across kill -9, with a log that matches its mark',
    { timeout: 60_000 },
    async () => {
      const path = newPath()
      for (const acknowledgements of [1, 37, 90]) {
        const lines = await appendUntilKilled(path, acknowledgements)
        const acknowledged = lines.findLast((line) => line.startsWith('done '))!.slice(5)
        const tried = lines.at(-1)!.slice(lines.at(-1)!.indexOf(' ') + 1)
        const directory = await openDataDirectory(await NodeDisk.open(path), N1)
        const { last, hardState } = await directory.logStore.open({ tailBytes: 0, anchorIndex: 0 })
        await directory.close()
        const found = `${last.index} ${last.term} ${last.checksum} ${hardState.currentTerm}`
        // The in-flight append may or may not be there. The chained checksum covers the whole log.
        assert.ok(found === acknowledged || found === tried, `${found}: neither ${acknowledged} nor ${tried}`)
      }
    },
  )

  it('creates no directory for a missing database', async () => {
    const disk = await NodeDisk.open(newPath())
    await assert.rejects(disk.openDatabase('log', { ...OPTIONS, createIfMissing: false }), DamagedDataError)
    assert.deepEqual(await readdir(disk.path), [])
  })

  it('rejects a database that lost its CURRENT file, and leaves the rest untouched', async () => {
    const disk = await NodeDisk.open(newPath())
    const database = await disk.openDatabase('log', OPTIONS)
    await database.batch().put(Buffer.from('a'), Buffer.from('b')).write({ sync: true })
    await database.close()
    await rm(join(disk.path, 'log', 'CURRENT'))
    const files = await readdir(join(disk.path, 'log'))
    for (const createIfMissing of [true, false]) {
      await assert.rejects(disk.openDatabase('log', { ...OPTIONS, createIfMissing }), (error: unknown) => {
        assert.ok(error instanceof DamagedDataError)
        assert.match(error.message, /log has \d+\.log but no CURRENT file/)
        return true
      })
    }
    assert.deepEqual(await readdir(join(disk.path, 'log')), files)
  })

  it('reports a database that is corrupt or in use', async () => {
    const disk = await NodeDisk.open(newPath())
    const database = await disk.openDatabase('log', OPTIONS)
    await assert.rejects(disk.openDatabase('log', OPTIONS), (error: unknown) => {
      assert.ok(error instanceof WrongDirectoryError)
      assert.match(error.message, /another process is using this directory/)
      return true
    })
    await database.close()
    await writeFile(join(disk.path, 'log', 'CURRENT'), 'garbage')
    await assert.rejects(disk.openDatabase('log', OPTIONS), DamagedDataError)
  })

  it('replaces files atomically, does not list temporary files, and reads missing ones as undefined', async () => {
    const disk = await NodeDisk.open(newPath())
    await writeFile(join(disk.path, 'identity.tmp'), 'left by a crash, longer than what replaces it')
    await disk.replaceFile('identity', Buffer.from('one'))
    await disk.replaceFile('identity', Buffer.from('two'))
    assert.equal(Buffer.from((await disk.readFile('identity'))!).toString(), 'two')
    assert.equal(await disk.readFile('nothing'), undefined)
    await writeFile(join(disk.path, 'other.tmp'), '')
    assert.deepEqual(await disk.list(), ['identity'])
  })

  it('creates a slot file at full size, extends a shorter one, and writes in place', async () => {
    const disk = await NodeDisk.open(newPath())
    await writeFile(join(disk.path, 'mark'), 'abc')
    const file = await disk.openSlotFile('mark', 10)
    file.write(8, Buffer.from('xy'))
    await file.sync()
    await file.close()
    assert.equal(Buffer.from((await disk.readFile('mark'))!).toString(), 'abc\0\0\0\0\0xy')
    const again = await disk.openSlotFile('mark', 10)
    await again.close()
    assert.equal((await stat(join(disk.path, 'mark'))).size, 10)
  })

  it('removes a database', async () => {
    const disk = await NodeDisk.open(newPath())
    await (await disk.openDatabase('state-2', OPTIONS)).close()
    await disk.removeDatabase('state-2')
    assert.deepEqual(await disk.list(), [])
  })

  it('refuses a path that is a file', async () => {
    const file = join(base, 'file')
    await writeFile(file, '')
    await assert.rejects(NodeDisk.open(file), WrongDirectoryError)
    await assert.rejects(NodeDisk.open(join(file, 'below')), WrongDirectoryError)
  })
})

describe('disk failures', () => {
  it('are classified', () => {
    const coded = (message: string, code?: string) => Object.assign(new Error(message), { code })
    const wrapped = new Error('Database failed to open', { cause: coded('IO error: lock x', 'LEVEL_LOCKED') })
    assert.ok(openFailure(wrapped, 'x') instanceof WrongDirectoryError)
    const full = coded('IO error: x/000003.log: No space left on device', 'LEVEL_IO_ERROR')
    assert.ok(writeFailure(full, 'x') instanceof DiskFullError)
    assert.ok(openFailure(full, 'x') instanceof DiskFullError)
    assert.ok(writeFailure(coded('write', 'ENOSPC'), 'x') instanceof DiskFullError)
    assert.ok(writeFailure(coded('Input/output error', 'LEVEL_IO_ERROR'), 'x') instanceof DiskError)
    const gone = coded('IO error: x/000005.ldb: No such file or directory', 'LEVEL_IO_ERROR')
    assert.ok(openFailure(gone, 'x') instanceof DamagedDataError)
    const passed = new DiskFullError('as it is')
    assert.equal(writeFailure(passed, 'x'), passed)
  })
})

/** Runs the appender, kills it some time after the given number of acknowledgments, and returns its output. */
async function appendUntilKilled(path: string, acknowledgements: number): Promise<string[]> {
  const child = spawn(process.execPath, [...RUN_TYPESCRIPT, APPENDER, path], {
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const exited = once(child, 'exit')
  const lines: string[] = []
  let left = acknowledgements
  for await (const line of createInterface({ input: child.stdout })) {
    lines.push(line)
    if (line.startsWith('done ') && --left === 0) child.kill('SIGKILL')
  }
  await exited
  assert.equal(child.signalCode, 'SIGKILL')
  return lines
}

describe('the size of a database', () => {
  it('follows new, growing and deleted files, and reads the size of a finished table only once', async () => {
    const disk = await NodeDisk.open(temporaryDirectory())
    const write = async (files: Record<string, number>): Promise<number> => {
      await mkdir(join(disk.path, 'db'), { recursive: true })
      for (const [file, bytes] of Object.entries(files))
        await writeFile(join(disk.path, 'db', file), Buffer.alloc(bytes))
      return disk.databaseBytes('db')
    }
    assert.equal(
      await write({ '000001.ldb': 1, '000002.ldb': 10, '000003.log': 100, '000099.ldb': 1000 }),
      1111,
    )
    assert.equal(await write({ '000001.ldb': 2, '000003.log': 200, '000099.ldb': 2000 }), 2211)
    await rm(join(disk.path, 'db', '000002.ldb'))
    assert.equal(await write({}), 2201)
    await disk.removeDatabase('db')
    assert.equal(await write({ '000001.ldb': 5 }), 5)
  })
})
