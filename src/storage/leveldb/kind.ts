import { lstat, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { DatabaseKind } from '../disk.ts'

/** The names that LevelDB gives its files (db/filename.cc). */
const ANY_FILE = /^(CURRENT|LOCK|LOG|LOG\.old|MANIFEST-\d+|\d+\.(log|ldb|sst|dbtmp))$/
const RECORD_FILE = /\.(log|ldb|sst)$/

/** Tells a database from what only has the name of one. Rethrows I/O errors. */
export async function kindOf(location: string): Promise<DatabaseKind> {
  try {
    if (!(await lstat(location)).isDirectory()) return 'foreign'
    const files = await readdir(location)
    if (!files.every((file) => ANY_FILE.test(file))) return 'foreign'
    const recordFiles = files.filter((file) => RECORD_FILE.test(file))
    for (const file of recordFiles) if ((await lstat(join(location, file))).size > 0) return 'used'
    return recordFiles.length > 0 && files.includes('CURRENT') ? 'empty' : 'remains'
  } catch (error) {
    const { code, path } = error as NodeJS.ErrnoException
    if (code === 'EACCES' || code === 'EPERM') return 'foreign'
    if (code !== 'ENOENT') throw error
    // A file that has just gone means that the database is in use.
    return path === location ? 'absent' : 'used'
  }
}
