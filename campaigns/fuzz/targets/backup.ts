import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { crc32, gunzipSync, gzipSync } from 'node:zlib'
import { encodeEncryptedBase, summarizeBase } from '../../../src/backup/archive/base-format.ts'
import { toFrame } from '../../../src/backup/archive/segment.ts'
import { unpacked } from '../../../src/cli/backup/decryption.ts'
import { UsageError } from '../../../src/cli/failure.ts'
import { DamagedDataError, InvalidArgumentError, WrongDirectoryError } from '../../../src/common/errors.ts'
import { EMPTY_META, META_KEY, SEAL_SIZE, sealedRecord } from '../../../src/kv/layout.ts'
import { readBackup } from '../../../src/backup/content.ts'
import { AGE } from '../../../src/backup/encryption.ts'
import { readParts } from '../../../src/backup/format.ts'
import { nullDestination } from '../../../src/storage/snapshot/builder.ts'
import { chunkChecksum, decodeChunk } from '../../../src/storage/snapshot/chunk.ts'
import { WireError } from '../../../src/wire/encoding/protobuf.ts'
import { KEYS } from '../../../test/backup/archive/support.ts'
import { drain, EMPTY, joinParts, splitParts, type Target } from '../target.ts'

export function recordedBackup(name: string): Buffer {
  return gunzipSync(readFileSync(new URL(`../../../test/recorded/${name}.gz`, import.meta.url)))
}

async function* streamOf(bytes: Buffer): AsyncGenerator<Buffer> {
  yield bytes.subarray(0, 20)
  yield bytes.subarray(20)
}

/**
 * Takes a backup apart: the first line, the head, the meta record without its checksum, the trailer and the chunks.
 * In the JSON, `$` stands for the meta record and the SHA-256.
 */
export async function backupInputOf(backup: Buffer): Promise<Buffer> {
  const start: (Uint8Array | string)[] = []
  const chunks: Uint8Array[] = []
  for await (const part of readParts(streamOf(backup), 'seed')) {
    if (part.type === 'chunk') chunks.push(part.chunk)
    else if (part.type === 'trailer') start.push(JSON.stringify({ ...part.tally, sha256: '$' }))
    else {
      const meta = Buffer.from(part.head.meta, 'base64').subarray(0, -SEAL_SIZE)
      start.push(`balsa backup ${part.format}\n`, JSON.stringify({ ...part.head, meta: '$' }), meta)
    }
  }
  return joinParts(...start, ...chunks)
}

/** Reverses `backupInputOf`, with valid checksums. An input of one part is taken as it is. */
export function backupOf(input: Buffer): Buffer {
  const [line, head, metaBody = EMPTY, trailer = EMPTY, ...chunks] = splitParts(input)
  if (head === undefined) return line
  const meta = sealedRecord(META_KEY, metaBody)
  let checksum = crc32(meta)
  for (const chunk of chunks) {
    sealRows(chunk)
    checksum = chunkChecksum(chunk, checksum)
    if (chunk.length >= 4) chunk.writeUInt32LE(checksum, chunk.length - 4)
  }
  const content = Buffer.concat([
    line,
    partOf('H', checkedJson(head, meta.toString('base64'))),
    ...chunks.map((chunk) => partOf('C', chunk)),
  ])
  const sha256 = createHash('sha256').update(content).digest('hex')
  return Buffer.concat([content, partOf('T', checkedJson(trailer, sha256))])
}

function sealRows(chunk: Buffer): void {
  try {
    for (const { key, value } of decodeChunk(chunk).fragments)
      if (key !== undefined && value.length >= SEAL_SIZE)
        value.set(sealedRecord(key, value.subarray(0, -SEAL_SIZE)))
  } catch (error) {
    if (!(error instanceof WireError)) throw error
  }
}

function checkedJson(template: Buffer, value: string): Buffer {
  const line = template.toString().replace('$', value)
  return Buffer.from(`${line}\ncrc32 ${crc32(line).toString(16).padStart(8, '0')}\n`)
}

function partOf(type: string, content: Buffer): Buffer {
  return Buffer.concat([Buffer.from(type), toFrame(content)])
}

const content: Target = {
  name: 'backup',
  covers: [
    'backup/content.ts',
    'backup/format.ts',
    'backup/replay.ts',
    'backup/restore.ts',
    'storage/snapshot/',
    'storage/migration/',
    'kv/layout.ts',
    'kv/state-hash.ts',
    'kv/rows/change.ts',
  ],
  isAsync: true,
  async seeds() {
    const names = [
      'format-2/empty-backup',
      'format-2/backup',
      'format-3/backup',
      'release-0a3e9326/backup',
      'release-20f94b7f/backup',
    ]
    const backups = names.map(recordedBackup)
    return [backups[0]!, ...(await Promise.all(backups.map(backupInputOf)))]
  },
  run: (input) => readBackup(streamOf(backupOf(input)), { name: 'backup', destination: nullDestination() }),
  throws: [DamagedDataError, WrongDirectoryError],
}

/** The bytes are those of a file that a user restores. A library parses age itself, inside our armor and streams. */
const encrypted: Target = {
  name: 'encrypted-backup',
  covers: [
    'cli/backup/decryption.ts',
    'cli/backup/decompression.ts',
    'backup/age.ts',
    'backup/archive/base-format.ts',
    'common/text.ts',
  ],
  isAsync: true,
  async seeds() {
    const backup = recordedBackup('format-2/empty-backup')
    const recipients = [KEYS.old.recipient]
    const binary = await buffer(AGE.encrypt(recipients, [gzipSync(backup)]))
    const lines = binary.toString('base64').replace(/.{64}/g, '$&\n')
    const armored = `-----BEGIN AGE ENCRYPTED FILE-----\n${lines}\n-----END AGE ENCRYPTED FILE-----\n`
    const base = await buffer(encodeEncryptedBase(summarizeBase(EMPTY_META, recipients), [binary]))
    return [binary, gzipSync(binary), base, Buffer.from(armored), Buffer.from(`\ufeff${armored}`, 'utf16le')]
  },
  async run(input) {
    const { bytes } = await unpacked({ name: 'backup', size: 0, bytes: streamOf(input) }, [KEYS.old.identity])
    await drain(bytes)
  },
  throws: [DamagedDataError, WrongDirectoryError, InvalidArgumentError, UsageError],
}

export const BACKUP_TARGETS: readonly Target[] = [content, encrypted]
