import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'

/**
 * What versions of Balsa have left on disk, by the format of their data directories. Recordings of a released format never
 * change, because there are directories like them.
 *
 * Format 2 had the present of each key and its history in separate rows. It is from clusters of one node named "old":
 *
 * - `backup.gz`: `key/0` to `key/29` were put, then `key/0` to `key/9` again, `key/0` a third time, `large` with 70,000
 *   bytes, and `empty`; then `key/25` to `key/29` were deleted, and `key/29` was put again. The history was not compacted.
 *   One session is open.
 * - `empty-backup.gz`: a backup of a cluster without any writes.
 * - `data.json.gz`: the files of a data directory, in base64, with one key.
 *
 * Format 3 was made by `record.ts`, which says what it holds.
 *
 * `cluster*.gz` and `young*.gz` are of the last release with that format, made by `record-release.ts`: format 2 by commit
 * 07741d4, format 3 by commit 6a6adbf.
 *
 * A commit in place of a format names the archives, backups and standbys of that release, made by `record-recovery.ts`.
 */
export function recorded(format: number | string, name: string): Buffer {
  return gunzipSync(readFileSync(pathOf(format, name)))
}

/** Adds a recording. Fails if there is one already. */
export function addRecording(format: number | string, name: string, content: string | Buffer): void {
  mkdirSync(dirname(pathOf(format, name)), { recursive: true })
  writeFileSync(pathOf(format, name), gzipSync(content, { level: 9 }), { flag: 'wx' })
}

function pathOf(format: number | string, name: string): string {
  const folder = typeof format === 'number' ? `format-${format}` : `release-${format}`
  return join(import.meta.dirname, folder, `${name}.gz`)
}

/** What a key was: its value (the SHA-256 of a long one), createRevision, modRevision and version. Null if it did not exist. */
export type RecordedEntry = readonly [value: string, create: number, mod: number, version: number] | null

/** What a release answered about the cluster that it left. */
export interface Answers {
  readonly revision: number
  readonly compactedRevision: number
  /** The revision of the backup. */
  readonly backupRevision: number
  /** Sessions with one write each, and the revisions of those. */
  readonly sessions: readonly { readonly session: number; readonly key: string; readonly revision: number }[]
  /** In base64. */
  readonly keys: readonly string[]
  /** All keys as they were at each revision from the compaction on. */
  readonly history: readonly (readonly RecordedEntry[])[]
}

/** The files of a directory as text. Leaves out those that LevelDB writes only for people, and its lock. */
export function packDirectory(directory: string): string {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter(
    (name) => statSync(join(directory, name)).isFile() && !/(^|\/)(LOCK|LOG|LOG\.old)$/.test(name),
  )
  const files = names.sort().map((name) => [name, readFileSync(join(directory, name), 'base64')])
  return JSON.stringify(Object.fromEntries(files), undefined, 1)
}

/** Makes the recorded data directory of a format, whose node is n1; `cluster` and `young` hold those of n1, n2 and n3. */
export function unpackDirectory(format: number | string, directory: string, name = 'data'): void {
  const files = JSON.parse(recorded(format, `${name}.json`).toString()) as Record<string, string>
  for (const [file, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, file)), { recursive: true })
    writeFileSync(join(directory, file), Buffer.from(content, 'base64'))
  }
}
