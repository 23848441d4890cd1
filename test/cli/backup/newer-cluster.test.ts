import assert from 'node:assert/strict'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { describe, it } from 'node:test'
import { BackupEncoder, readParts } from '../../../src/backup/format.ts'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { decodeMeta, encodeMeta, type Meta } from '../../../src/kv/layout.ts'
import { ChunkWriter, decodeSnapshotMeta, initialCursor } from '../../../src/storage/snapshot/chunk.ts'
import { smallCopy } from '../../support/small-backup.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa, balsaIn, realWorld } from '../support/balsa.ts'

const WARNING = /checksums were verified, but not its contents.* Use Balsa 1\.2\.3/

const newPath = () => join(temporaryDirectory(), 'new')

type Copy = Awaited<ReturnType<typeof smallCopy>>

/** A state of the next feature level, with users and a row that this version cannot decode. */
async function newerCopy(): Promise<Copy> {
  const { head } = await smallCopy()
  const accessControl = { encoded: Buffer.from([0xff, 0xff]) } as unknown as Meta['accessControl']
  const meta = encodeMeta({ ...decodeMeta(head.meta), featureLevel: NEWEST_LEVEL + 1, accessControl })
  const writer = new ChunkWriter(initialCursor(decodeSnapshotMeta(meta, undefined, true)))
  writer.add({ key: Buffer.from('~new kind'), value: Buffer.from('opaque'), liveMask: 0 }, 0)
  return { head: { ...head, meta }, chunks: [writer.finish(true).bytes] }
}

function backUp({ head, chunks }: Copy, ...args: string[]) {
  const world = realWorld({ openBackup: async () => ({ head, chunks: Readable.from(chunks) }) })
  return balsaIn(world, 'backup', ...args)
}

describe('a backup of a newer cluster', () => {
  it('is saved and verified with a warning, and without counts', async () => {
    const file = newPath()
    const saved = await backUp(await newerCopy(), file)
    assert.equal(saved.exitCode, 0, saved.errors)
    assert.match(saved.text, /^Backed up cluster "old" at revision 4, created by n1/)
    assert.match(saved.errors, WARNING)
    const verified = await balsa('backup', 'verify', file, '--json')
    assert.equal(verified.exitCode, 0, verified.errors)
    assert.match(verified.errors, WARNING)
    const { checksumsOnly, keys, rows } = JSON.parse(verified.text) as Record<string, unknown>
    assert.deepEqual([checksumsOnly, keys, rows], [true, undefined, 1])
  })

  it('is refused if it is damaged in transit or on disk', async () => {
    const [copy, file] = [await newerCopy(), newPath()]
    const damage = (bytes: Uint8Array) =>
      Buffer.from(Buffer.from(bytes).toString('latin1').replace('opaque', 'Opaque'), 'latin1')
    const { exitCode, errors } = await backUp({ ...copy, chunks: copy.chunks.map(damage) }, file)
    assert.equal(exitCode, 3, errors)
    assert.match(errors, /chunk 1 arrived damaged/)
    assert.ok(!existsSync(file))
    await backUp(copy, file)
    writeFileSync(file, damage(readFileSync(file)))
    assert.equal((await balsa('backup', 'verify', file)).exitCode, 4)
  })

  it('is neither restored nor converted', async () => {
    const [copy, file, target] = [await newerCopy(), newPath(), newPath()]
    await backUp(copy, file)
    for (const { exitCode, errors } of [
      await balsa('restore', file, '--dir', target, '--nodes', '1'),
      await balsa('backup', target, '--format', 'etcd', '--from', file),
      await backUp(copy, target, '--format', 'etcd'),
    ]) {
      assert.equal(exitCode, 7, errors)
      assert.match(errors, /feature level \d+.*use a newer version/)
      assert.ok(!existsSync(target))
    }
  })

  it("is verified in full and restored by the cluster's version", async () => {
    const file = newPath()
    await backUp(await smallCopy(), file)
    const encoder = new BackupEncoder()
    const uncounted: Uint8Array[] = []
    for await (const part of readParts(Readable.from([readFileSync(file)]), file)) {
      if (part.type === 'head') uncounted.push(encoder.begin({ ...part.head, uncounted: true }))
      else if (part.type === 'chunk') uncounted.push(...encoder.chunk(part.chunk))
      else uncounted.push(encoder.end({ ...part.tally, keys: 0, sessions: 0 }))
    }
    writeFileSync(file, Buffer.concat(uncounted))
    const { text, errors } = await balsa('backup', 'verify', file)
    assert.match(text, /is intact: .* 1 key, 1 session/)
    assert.equal(errors, '')
    assert.equal((await balsa('restore', file, '--dir', newPath(), '--nodes', '1')).exitCode, 0)
  })
})
