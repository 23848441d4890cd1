import assert from 'node:assert/strict'
import { Archive, type ArchiveOptions } from '../../../src/backup/archive/archive.ts'
import { prune } from '../../../src/backup/archive/retention.ts'
import { MissingObjectError, type ObjectStore } from '../../../src/backup/archive/stores/object-store.ts'
import { OldLevel } from '../../../src/kv/old-levels.ts'
import { Lineage } from '../../../src/kv/history/lineage.ts'
import { EMPTY_META, encodeMeta } from '../../../src/kv/layout.ts'
import { BackupEncoder, type BackupFileHead } from '../../../src/backup/format.ts'
import { NO_ARCHIVE_OR_STANDBY } from '../../../src/wire/recovery/archive-and-standby.ts'
import { EMPTY_RECORD, type RevisionRecord } from '../../../src/wire/recovery/revision-record.ts'

export const HOUR_MS = 3_600_000

/** The cluster in these tests creates a revision every ten seconds. */
export const timeOf = (revision: number): number => revision * 10_000

/** Makes an archive in memory that awaits `step` before each access. */
export function archiveIn(
  objects = new Map<string, Buffer>(),
  step = (): unknown => undefined,
  options?: ArchiveOptions,
): Archive {
  const store: ObjectStore = {
    location: 'memory',
    concurrency: 4,
    directories: () => Promise.resolve([]),
    async put(name, content) {
      const pieces: Uint8Array[] = []
      for await (const piece of content) pieces.push(piece)
      await step()
      objects.set(name, Buffer.concat(pieces))
    },
    async *get(name) {
      await step()
      if (!objects.has(name)) throw new MissingObjectError(store, name)
      yield objects.get(name)!
    },
    async list() {
      await step()
      return Array.from(objects, ([name, { length }]) => ({ name, bytes: length }))
    },
    async delete(name) {
      await step()
      objects.delete(name)
    },
  }
  return new Archive(store, '', options)
}

/** Every third revision comes in two parts. */
export function history(first: number, last: number): RevisionRecord[] {
  return Array.from({ length: last - first + 1 }, (_, i) => first + i).flatMap((revision) => {
    const changes = [{ key: Buffer.from('k'), value: undefined, createRevision: 0, version: 0, lease: 0n }]
    const record = { ...EMPTY_RECORD, revision, timeMs: timeOf(revision), changes }
    return revision % 3 === 0
      ? [
          { ...record, more: true },
          { ...record, offset: 1 },
        ]
      : [record]
  })
}

export function write(
  archive: Archive,
  first: number,
  last: number,
  records = history(first, last),
): Promise<void> {
  return archive.writeSegment({ first, last, timeMs: timeOf(last) }, records)
}

export function writeBase(
  archive: Archive,
  revision: number,
  eventCount = 0,
  lineage = Lineage.NONE,
  timeMs = timeOf(revision),
): Promise<void> {
  const archiveAndStandby = {
    ...NO_ARCHIVE_OR_STANDBY,
    events: { ...NO_ARCHIVE_OR_STANDBY.events, count: eventCount },
  }
  const meta = Buffer.from(
    encodeMeta({ ...EMPTY_META, featureLevel: OldLevel.Identity, lineage, archiveAndStandby }),
  ).toString('base64')
  const encoder = new BackupEncoder()
  const backup = [
    encoder.begin({ revision, meta } as BackupFileHead),
    encoder.end({ chunks: 0, rows: 0, keys: 0, sessions: 0 }),
  ]
  return archive.writeBase({ revision, timeMs }, backup)
}

/** Applies retention by a clock that is beyond doubt. */
export async function pruneAt(archive: Archive, nowMs: number, keepMs: number): Promise<void> {
  await prune(
    archive,
    { state: 'steady', nowMs, earliestMs: nowMs, latestMs: nowMs, majorityMs: nowMs },
    0,
    keepMs,
  )
}

export async function assertReads(
  archive: Archive,
  from: number,
  to: number,
  expected = history(from + 1, to),
): Promise<void> {
  const brief = (record: RevisionRecord): unknown => ({ ...record, changes: record.changes.length })
  const read: unknown[] = []
  for await (const record of archive.records(from, to)) read.push(brief(record))
  assert.deepEqual(read, expected.map(brief))
}

/** Key pairs that protect nothing but test data. */
export const KEYS = {
  old: {
    recipient: 'age10hqu7et2ymhsc6cgzc296atwv8aymhq84hr6yl9q0nk9lvjh5u7qy5pxkn',
    identity: 'AGE-SECRET-KEY-15NKGH0745YU6H4USHG6LSKF96CECM9PXW4VTE7GLNSCZZT0YY76QG5GRCU',
  },
  new: {
    recipient: 'age15ftg6aud54rgtdm22e8wxyqxzscrhtfqynmzyy4kzy2q2cn2usdqhhq9c4',
    identity: 'AGE-SECRET-KEY-1Z04F2AQ58ZM637YST0FVTMSPY4WMDCZ6W2NVSF0X2ZTNG72HDJAQJJK575',
  },
} as const
