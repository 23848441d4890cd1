import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { constants, deflateRawSync } from 'node:zlib'
import { check, EMPTY, joinParts, splitParts, type Target } from '../../../campaigns/fuzz/target.ts'
import { ARCHIVE_TARGETS } from '../../../campaigns/fuzz/targets/archive.ts'
import { BACKUP_TARGETS, backupInputOf, recordedBackup } from '../../../campaigns/fuzz/targets/backup.ts'
import { BBOLT } from '../../../campaigns/fuzz/targets/bbolt.ts'
import { LEVELDB_TARGETS, varint } from '../../../campaigns/fuzz/targets/leveldb.ts'
import { toFrame } from '../../../src/backup/archive/segment.ts'
import { DamagedDataError } from '../../../src/common/errors.ts'
import { BOLT_MAGIC, BOLT_VERSION, MetaField, PageKind } from '../../../src/backup/etcd-snapshot/format.ts'

function targetOf(name: string): Target {
  return [...ARCHIVE_TARGETS, ...BACKUP_TARGETS, BBOLT, ...LEVELDB_TARGETS].find(
    (each) => each.name === name,
  )!
}

async function assertDamaged(target: string, input: Buffer, message: RegExp): Promise<void> {
  await assert.rejects(
    async () => targetOf(target).run(input),
    (error) => error instanceof DamagedDataError && message.test(error.message),
  )
}

describe('a file with valid checksums', () => {
  it('is a damaged segment if a block, frame or record is malformed', async () => {
    for (const input of [
      Buffer.of(0, 0),
      Buffer.of(0, 0, 0, 9, 3, 0),
      toFrame(Buffer.of(0xff)),
      joinParts(EMPTY, Buffer.of(0)),
      joinParts(EMPTY, Buffer.of(0, 0, 0, 9, 8, 7)),
      joinParts(EMPTY, toFrame(Buffer.of(1))),
    ])
      await assertDamaged('segment-1', input, /a block is malformed/)
  })

  it('is a damaged segment if a block inflates beyond any that a node writes', async () => {
    const mebibyte = deflateRawSync(Buffer.alloc(2 ** 20, 0xff), { finishFlush: constants.Z_FULL_FLUSH })
    const block = Buffer.concat([...Array<Buffer>(65).fill(mebibyte), deflateRawSync(EMPTY)])
    await assertDamaged('segment-1', toFrame(block), /larger than 67108864 bytes/)
  })

  it('is a damaged base if its summary is malformed', async () => {
    const valid = { cluster: '', events: 0, featureLevel: 9, keyChanges: 0, recipients: ['age1'] }
    const changes = [...Object.keys(valid).map((field) => ({ [field]: null })), { recipients: [1] }]
    for (const summary of ['{', 'null', ...changes.map((change) => JSON.stringify({ ...valid, ...change }))])
      await assertDamaged(
        'encrypted-base',
        joinParts(`balsa base 1\n${summary}\n`, EMPTY),
        /header is malformed/,
      )
  })

  it('is a damaged backup if a field of its header is not text', async () => {
    const [line, head, ...rest] = splitParts(await backupInputOf(recordedBackup('format-2/empty-backup')))
    for (const field of ['clusterName', 'clusterId', 'nodeId', 'version', 'createdAt', 'meta']) {
      const changed = JSON.stringify({ ...(JSON.parse(head!.toString()) as object), [field]: 1 })
      await assertDamaged('backup', joinParts(line, changed, ...rest), /its header is damaged/)
    }
  })

  it('is a damaged etcd snapshot if entries overlap', async () => {
    const leaf = pageOf(2, PageKind.Leaf, 0, [
      [1, 32, 1, 3000],
      [1, 16, 2, 3000],
    ])
    await assertDamaged('bbolt', databaseOf(leaf), /its entries overlap/)
  })

  it('is a damaged etcd snapshot if overflow pages overlap', async () => {
    const ids = [3, 4, 5, 6]
    const branch = pageOf(
      2,
      PageKind.Branch,
      0,
      ids.map((id) => [0, 0, id, 0]),
    )
    const leaves = ids.map((id) => pageOf(id, PageKind.Leaf, 6 - id, []))
    await assertDamaged('bbolt', databaseOf(branch, ...leaves), /do not form a tree/)
  })

  it('is verified in linear time if the keys of a LevelDB table share a long prefix', async () => {
    const key = Buffer.alloc(2 ** 21, 'k')
    const first = Buffer.concat([Buffer.from([0, ...varint(key.length), 0]), key])
    const repeats = Buffer.alloc(6 * 50_000, Buffer.from([...varint(key.length), 0, 0]))
    const end = Buffer.of(0, 0, 0, 0, 0)
    const input = joinParts(key, key, end, EMPTY, EMPTY, Buffer.concat([first, repeats, end]))
    await check({ ...targetOf('leveldb-table'), throws: [] }, input)
  })
})

/** Each element consists of four 32-bit numbers. */
function pageOf(id: number, kind: number, overflow: number, elements: readonly number[][]): Buffer {
  return Buffer.from(
    Uint32Array.of(id, 0, kind | (elements.length << 16), overflow, ...elements.flat()).buffer,
  )
}

/** The first page is the root. */
function databaseOf(...pages: readonly Buffer[]): Buffer {
  const meta = Buffer.alloc(MetaField.Checksum)
  meta.writeUInt32LE(BOLT_MAGIC, MetaField.Magic)
  meta.writeUInt32LE(BOLT_VERSION, MetaField.Version)
  meta.writeUInt32LE(4096, MetaField.PageSize)
  meta.writeUInt32LE(2, MetaField.Root)
  meta.writeUInt32LE(2 + pages.length, MetaField.Pages)
  return joinParts(meta, meta, ...pages)
}
