import { createHash } from 'node:crypto'
import { deflateRawSync, gzipSync } from 'node:zlib'
import type { Archive } from '../../../src/backup/archive/archive.ts'
import { readMeta, summarizeBase } from '../../../src/backup/archive/base-format.ts'
import type { Span } from '../../../src/backup/archive/catalog.ts'
import { toFrame } from '../../../src/backup/archive/segment.ts'
import { DamagedDataError, WrongDirectoryError } from '../../../src/common/errors.ts'
import type { Cipher } from '../../../src/backup/encryption.ts'
import {
  EMPTY_RECORD,
  revisionRecord,
  type RevisionRecord,
} from '../../../src/wire/recovery/revision-record.ts'
import { archiveIn } from '../../../test/backup/archive/support.ts'
import { drain, EMPTY, joinParts, splitParts, type Target } from '../target.ts'
import { backupInputOf, backupOf, recordedBackup } from './backup.ts'

/** Anyone with the public key can encrypt, so the cipher is one more checksum to get past. It is not our code. */
const NO_CIPHER: Cipher = {
  async *encrypt(_recipients, content) {
    yield* content
  },
  async *decrypt(_identities, content) {
    yield* content
  },
}

function archiveWith(name: string, content: Buffer): Archive {
  return archiveIn(new Map([[name, content]]), undefined, { cipher: NO_CIPHER })
}

function withHash(...parts: readonly (Buffer | string)[]): Buffer {
  const content = Buffer.concat(parts.map((part) => Buffer.from(part)))
  return Buffer.concat([content, createHash('sha256').update(content).digest()])
}

const SPAN = { first: 7, last: 8 }

function segmentOf(format: number, { first, last }: Span, body: Buffer): Buffer {
  return withHash(`balsa changes ${format}\n${first} ${last}\n`, body)
}

async function readSegment(content: Buffer): Promise<void> {
  const segment = { ...SPAN, name: 'segment', bytes: content.length, timeMs: 0 }
  const archive = archiveWith(segment.name, content)
  await drain(archive.readSegment(segment))
  await archive.lastEventOf(segment)
}

const PUT = { key: Buffer.from('k'), value: Buffer.from('v'), createRevision: 3, version: 2, lease: 9n }

function blockOf(...records: readonly Partial<RevisionRecord>[]): Buffer {
  return Buffer.concat(
    records.map((record) => toFrame(revisionRecord.encode({ ...EMPTY_RECORD, ...record }))),
  )
}

const SEVENTH = blockOf(
  { revision: 6, rights: Buffer.of(8, 1), sequence: 1 },
  { revision: 7, timeMs: 5, user: 'ada', changes: [PUT], leases: [{ id: 9n, ttlMs: 5000, isOwn: true }] },
)
const EIGHTH = blockOf(
  { revision: 8, changes: [PUT], more: true },
  { revision: 8, changes: [{ ...PUT, value: undefined }], offset: 1, endedLeases: [9n] },
)

const compress = (block: Buffer): Buffer => toFrame(deflateRawSync(block))

/** An input is the start of the body as it is stored, followed by blocks to compress. */
const records: Target = {
  name: 'segment-1',
  covers: ['backup/archive/', 'wire/encoding/codec.ts', 'wire/encoding/protobuf.ts'],
  isAsync: true,
  seeds: () => [joinParts(EMPTY, SEVENTH, EIGHTH), compress(SEVENTH)],
  run(input) {
    const [start, ...blocks] = splitParts(input, 4)
    return readSegment(segmentOf(1, SPAN, Buffer.concat([start, ...blocks.map(compress)])))
  },
  throws: [DamagedDataError, WrongDirectoryError],
}

/** The checksum of a piece covers the span in its summary. */
function pieceOf(block: Buffer, summary: Buffer): Buffer {
  const [, first, last] = /"first":([^,]*),"last":([^,]*)/.exec(summary.toString()) ?? []
  const content = segmentOf(1, { first: Number(first), last: Number(last) }, compress(block))
  return Buffer.concat([content, EMPTY, summary].map((frame) => toFrame(frame)))
}

/** An input is the start of the body as it is stored, followed by a block and a summary for each piece. */
const pieces: Target = {
  ...records,
  name: 'segment-2',
  seeds() {
    const seventh = JSON.stringify({ first: 7, last: 7, oldest: 6, lastEvent: 1, encrypted: true })
    const eighth = JSON.stringify({ first: 8, last: 8, oldest: 8, lastEvent: 0, encrypted: false })
    return [
      joinParts(EMPTY, SEVENTH, seventh, EIGHTH, eighth),
      joinParts(pieceOf(SEVENTH, Buffer.from(seventh)), EIGHTH, eighth),
    ]
  },
  run(input) {
    const [start, ...rest] = splitParts(input, 7)
    const body = [start]
    for (let i = 0; i < rest.length; i += 2) body.push(pieceOf(rest[i]!, rest[i + 1] ?? EMPTY))
    return readSegment(segmentOf(2, SPAN, Buffer.concat(body)))
  },
}

/** An input is the envelope's first two lines, followed by an input of the `backup` target. */
const base: Target = {
  name: 'encrypted-base',
  covers: ['backup/archive/', 'backup/format.ts'],
  isAsync: true,
  async seeds() {
    const backup = recordedBackup('release-0a3e9326/backup')
    const meta = await readMeta(NO_CIPHER.encrypt([], [backup]), 'seed')
    return [
      joinParts(
        `balsa base 1\n${JSON.stringify(summarizeBase(meta, ['age1']))}\n`,
        await backupInputOf(backup),
      ),
    ]
  },
  async run(input) {
    const [lines, backup] = splitParts(input, 2)
    const hash = createHash('sha256').update(lines).digest('hex')
    const content = backup === undefined ? lines : withHash(lines, `${hash}\n`, gzipSync(backupOf(backup)))
    const object = { name: 'base.enc', bytes: content.length, revision: 0, timeMs: 0 }
    const archive = archiveWith(object.name, content)
    // Nodes use the summary without reading the rest.
    const { recipients } = await archive.summaryOf(object)
    recipients.map((recipient) => recipient.length)
    await archive.verifyBase(object)
    await drain(archive.readBase(object))
  },
  throws: [DamagedDataError, WrongDirectoryError],
}

export const ARCHIVE_TARGETS: readonly Target[] = [records, pieces, base]
