import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { describe, it } from 'node:test'
import { catalogOf } from '../../src/backup/archive/catalog.ts'
import { decodeSegment, encodeSegment } from '../../src/backup/archive/segment.ts'
import { DamagedDataError, StopError } from '../../src/common/errors.ts'
import { EMPTY_RECORD, type RevisionRecord } from '../../src/wire/recovery/revision-record.ts'

const NAME = 'changes-0000000000000007-0000000000000008-1798000000000-0123456789ab.seg'
const SPAN = { first: 7, last: 8 }

const put = {
  key: Buffer.from('city'),
  value: Buffer.from('London'),
  createRevision: 3,
  version: 2,
  lease: 9n,
}
const deletion = { ...put, value: undefined, createRevision: 0, version: 0, lease: 0n }
const RECORDS: RevisionRecord[] = [
  { revision: 6, rights: Buffer.from([8, 1]) },
  {
    revision: 7,
    timeMs: 1_798_000_000_000,
    user: 'ada',
    changes: [put],
    leases: [{ id: 9n, ttlMs: 5000, isOwn: true }],
  },
  { revision: 8, changes: [{ ...put, key: Buffer.from([0, 255]), value: Buffer.alloc(0) }], more: true },
  { revision: 8, changes: [deletion], offset: 1, endedLeases: [9n] },
].map((record) => ({ ...EMPTY_RECORD, ...record }))

/** Cloning turns buffers into plain arrays. */
async function decoded(bytes: Buffer, span = SPAN): Promise<RevisionRecord[]> {
  const records: RevisionRecord[] = []
  for await (const record of decodeSegment(bytes, span, NAME)) records.push(record)
  return structuredClone(records)
}

describe('a recorded archive segment', () => {
  const recorded = readFileSync(new URL(`archive-1/${NAME}`, import.meta.url))

  it('decodes to what was written', async () => {
    const object = { name: NAME, bytes: recorded.length }
    assert.deepEqual(catalogOf([object]).segments, [{ ...object, ...SPAN, timeMs: 1_798_000_000_000 }])
    // Versions of zlib compress differently, so the bytes themselves are not compared.
    for (const bytes of [recorded, await buffer(encodeSegment(SPAN, RECORDS))])
      assert.deepEqual(await decoded(bytes), structuredClone(RECORDS))
  })

  it('is rejected if truncated, modified, renamed, or in a newer format', async () => {
    for (let at = 0; at < recorded.length; at++) {
      await assert.rejects(decoded(recorded.subarray(0, at)), DamagedDataError)
      await assert.rejects(decoded(Buffer.from(recorded).fill(recorded[at]! ^ 2, at, at + 1)), StopError)
    }
    await assert.rejects(decoded(recorded, { first: 7, last: 9 }), /revisions do not match its name/)
    await assert.rejects(decoded(Buffer.from('balsa changes 3\n')), /is in format 3/)
  })
})
