import { ftruncateSync, readFileSync, writeSync } from 'node:fs'
import { type FileHandle, mkdtemp, open, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { ConfigurationError, DamagedDataError } from '../../../src/common/errors.ts'
import { HASH_BYTES, metaChecksum, MetaField } from '../../../src/backup/etcd-snapshot/format.ts'
import { importAccessControl, importSnapshot } from '../../../src/backup/etcd-snapshot/import.ts'
import { readEtcdSnapshot } from '../../../src/backup/etcd-snapshot/reader.ts'
import { joinParts, splitParts, type Target } from '../target.ts'

const PAGE_BYTES = 4096
const MAX_PAGES = 32

/** An input holds pages without their trailing zeros, so that few mutations land in unused space. */
function inputOf(database: Buffer): Buffer {
  const pages: Buffer[] = []
  for (let at = 0; at < database.length; at += PAGE_BYTES) {
    const page = database.subarray(at, at + PAGE_BYTES)
    pages.push(page.subarray(0, page.findLastIndex((byte) => byte !== 0) + 1))
  }
  return joinParts(...pages)
}

/** The result has no SHA-256, like etcd's own database file. */
function databaseOf(input: Buffer): Buffer {
  const pages = splitParts(input, MAX_PAGES)
  const database = Buffer.alloc(pages.length * PAGE_BYTES)
  for (const [i, page] of pages.entries()) {
    const placed = database.subarray(i * PAGE_BYTES, (i + 1) * PAGE_BYTES)
    page.copy(placed)
    if (i < 2) placed.writeBigUInt64LE(metaChecksum(placed), MetaField.Checksum)
  }
  return database
}

/** The file is deleted right away, so that nothing remains however the process ends. */
async function openScratchFile(): Promise<FileHandle> {
  const dir = await mkdtemp(join(tmpdir(), 'balsa-fuzz-'))
  const file = await open(join(dir, 'db'), 'w+')
  await rm(dir, { recursive: true })
  return file
}

let scratchFile: Promise<FileHandle> | undefined

export const BBOLT: Target = {
  name: 'bbolt',
  covers: ['backup/etcd-snapshot/', 'wire/encoding/codec.ts', 'wire/encoding/protobuf.ts'],
  isAsync: true,
  seeds: () =>
    ['3.4', '3.7'].map((version) => {
      const file = readFileSync(new URL(`../../../test/recorded/etcd/${version}.db.gz`, import.meta.url))
      return inputOf(gunzipSync(file).subarray(0, -HASH_BYTES))
    }),
  async run(input) {
    const file = await (scratchFile ??= openScratchFile())
    const database = databaseOf(input)
    writeSync(file.fd, database, 0, database.length, 0)
    ftruncateSync(file.fd, database.length)
    const snapshot = await readEtcdSnapshot(file, 'snapshot', () => {})
    // With access control on, root would need a password, and hashing one is slow by design.
    const accessControl = await importAccessControl({ ...snapshot, authEnabled: false }, undefined)
    await importSnapshot(snapshot, accessControl, { fill: async () => {} }, () => {})
  },
  throws: [DamagedDataError, ConfigurationError],
}
