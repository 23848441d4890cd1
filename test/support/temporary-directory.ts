import { chmodSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** Resolved, as programs report it: macOS has a symbolic link here, and Windows may have a short name. */
const SYSTEM_DIR = realpathSync.native(tmpdir())

/** All of this process's temporary files are under one directory, so that none are left behind. */
const ROOT_DIR = mkdtempSync(join(SYSTEM_DIR, 'balsa-test-'))
// Each subdirectory is private to its owner unless a test opens it up.
chmodSync(ROOT_DIR, 0o711)
process.once('exit', () => {
  try {
    // A process that is being killed may still write there.
    rmSync(ROOT_DIR, { recursive: true, force: true, maxRetries: 5 })
  } catch (error) {
    // Windows cannot delete open files, and a child such as the compiler may have inherited some.
    if (process.platform !== 'win32') throw error
  }
})

/**
 * Creates an empty directory that is removed when this process exits. Tests that use a lot of space may remove it
 * earlier.
 */
export function temporaryDirectory(): string {
  return mkdtempSync(join(ROOT_DIR, '/'))
}
