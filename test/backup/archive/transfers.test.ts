import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { compressBlocks, ZLIB } from '../../../src/backup/archive/compression.ts'
import { mergeSegments } from '../../../src/backup/archive/maintenance.ts'
import { BackupEncoder, type BackupFileHead } from '../../../src/backup/format.ts'
import { archiveIn, assertReads, HOUR_MS, write, writeBase } from './support.ts'

describe('compression in an archive', () => {
  it('skips most blocks that do not shrink, and resumes when they do', async () => {
    const blocks = Array.from({ length: 150 }, (_, i) => (i < 100 ? randomBytes(1000) : Buffer.alloc(1000)))
    const levels: number[] = []
    const results = compressBlocks(Readable.from(blocks), (block, level) => {
      levels.push(level)
      return ZLIB.deflate(block, level)
    })
    const restored: Buffer[] = []
    for await (const result of results) restored.push(await ZLIB.inflate(result, 1000))
    assert.deepEqual(restored, blocks)
    assert.ok(levels.slice(0, 100).filter((level) => level > 0).length <= 10)
    assert.ok(levels.slice(115).every((level) => level > 0))
  })

  it('detects a base that is truncated between gzip members', async () => {
    const encoder = new BackupEncoder()
    const backup = [
      encoder.begin({ revision: 1, meta: '' } as BackupFileHead),
      ...Array.from({ length: 4 }, () => encoder.chunk(randomBytes(600_000))).flat(),
      encoder.end({ chunks: 4, rows: 0, keys: 0, sessions: 0 }),
    ]
    const members: Uint8Array[] = []
    for await (const member of ZLIB.gzip(backup)) members.push(member)
    assert.equal(members.length, 5)
    assert.ok(Buffer.concat(backup).equals(await buffer(ZLIB.gunzip(members))))
    const archive = archiveIn()
    await archive.writeBase({ revision: 1, timeMs: 0 }, backup)
    const base = (await archive.catalog()).bases[0]!
    await archive.verifyBase(base)
    for (let count = 1; count < members.length; count++) {
      await archive.store.put(base.name, members.slice(0, count))
      await assert.rejects(archive.verifyBase(base), /truncated/)
    }
  })
})

describe('segments', () => {
  it('are read and merged with as many requests in flight as the store allows', async () => {
    let inFlight = 0
    const counts: number[] = []
    const archive = archiveIn(undefined, async () => {
      counts.push(++inFlight)
      await setImmediate()
      inFlight--
    })
    await writeBase(archive, 0)
    for (let revision = 1; revision <= 20; revision++) await write(archive, revision, revision)
    for (const operation of [() => assertReads(archive, 0, 20), () => mergeSegments(archive, HOUR_MS)]) {
      await operation()
      const peak = Math.max(...counts.splice(0))
      assert.ok(peak > 1 && peak <= archive.store.concurrency!, `${peak} requests`)
      assert.equal(inFlight, 0)
    }
    await assertReads(archive, 0, 20)
  })
})
