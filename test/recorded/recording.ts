import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'

/** The releases that `record-recovery.ts` has recorded. */
export const RECORDED_RELEASES: readonly string[] = [
  '0a3e9326',
  '20f94b7f',
  'c1ab673b',
  'af3f5300',
  '42c4f64d',
  'e195fd7c',
  'de513933',
]

/**
 * Reads data that earlier versions of Balsa left on disk, by data directory format. Recordings of a released format
 * never change, because such directories exist in production.
 *
 * Format 2 stored each key's current value and its history in separate rows. These come from single-node clusters
 * named "old":
 *
 * - `backup.gz`: `key/0` to `key/29` were put, then `key/0` to `key/9` again, `key/0` a third time, `large` with
 *   70,000 bytes, and `empty`; then `key/25` to `key/29` were deleted, and `key/29` was put again. The history was
 *   not compacted. One session is open.
 * - `empty-backup.gz`: a backup of a cluster without any writes.
 * - `data.json.gz`: the files of a data directory with one key, in base64.
 *
 * Formats 3 and 4 were recorded by `record.ts`, which describes their contents.
 *
 * `cluster*.gz` and `young*.gz` come from the last release of each format, recorded by `record-release.ts`: format 2
 * from commit 07741d4, format 3 from commit 6a6adbf.
 *
 * A commit in place of a format selects that release's archives, backups, standbys and samples, recorded by
 * `record-recovery.ts`.
 */
export function recorded(format: number | string, name: string): Buffer {
  return gunzipSync(readFileSync(pathOf(format, name)))
}

export function hasRecording(format: number | string, name: string): boolean {
  return existsSync(pathOf(format, name))
}

/** Adds a recording. Fails if it already exists. */
export function addRecording(format: number | string, name: string, content: string | Buffer): void {
  mkdirSync(dirname(pathOf(format, name)), { recursive: true })
  writeFileSync(pathOf(format, name), gzipSync(content, { level: 9 }), { flag: 'wx' })
}

function pathOf(format: number | string, name: string): string {
  const folder = typeof format === 'number' ? `format-${format}` : `release-${format}`
  return join(import.meta.dirname, folder, `${name}.gz`)
}

/** A key's value (its SHA-256 if long), createRevision, modRevision and version. Null if the key did not exist. */
export type RecordedEntry = readonly [value: string, create: number, mod: number, version: number] | null

/** What a release reported about the recorded cluster. */
export interface Answers {
  readonly revision: number
  readonly compactedRevision: number
  /** The revision of the backup. */
  readonly backupRevision: number
  /** Sessions with one write each, and the revisions of those writes. */
  readonly sessions: readonly { readonly session: number; readonly key: string; readonly revision: number }[]
  /** In base64. */
  readonly keys: readonly string[]
  /** All keys at each revision since the compaction. */
  readonly history: readonly (readonly RecordedEntry[])[]
}

/** Serializes a directory's files as text. Omits LevelDB's informational logs and its lock file. */
export function packDirectory(directory: string): string {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter(
    (name) => statSync(join(directory, name)).isFile() && !/(^|\/)(LOCK|LOG|LOG\.old)$/.test(name),
  )
  const files = names.sort().map((name) => [name, readFileSync(join(directory, name), 'base64')])
  return JSON.stringify(Object.fromEntries(files), undefined, 1)
}

/**
 * Unpacks the recorded data directory of a format, for node n1. `cluster` and `young` hold directories for n1, n2 and
 * n3.
 */
export function unpackDirectory(format: number | string, directory: string, name = 'data'): void {
  const files = JSON.parse(recorded(format, `${name}.json`).toString()) as Record<string, string>
  for (const [file, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, file)), { recursive: true })
    writeFileSync(join(directory, file), Buffer.from(content, 'base64'))
  }
}
