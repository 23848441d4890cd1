import { chmodSync, mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

/** Resolved, as programs report it: macOS has a symbolic link here, and Windows may have a short name. */
const SYSTEM_DIR = realpathSync.native(tmpdir())

/** All of this process's temporary files are under one directory, so that none are left behind. */
const ROOT_DIR = mkdtempSync(join(SYSTEM_DIR, 'balsa-test-'))
// Each subdirectory is private to its owner unless a test opens it up.
chmodSync(ROOT_DIR, 0o711)
// A process that is being killed may still write there.
process.once('exit', () => rmSync(ROOT_DIR, { recursive: true, force: true, maxRetries: 5 }))

/**
 * Creates an empty directory that is removed when this process exits. Tests that use a lot of space may remove it
 * earlier.
 */
export function temporaryDirectory(): string {
  return mkdtempSync(join(ROOT_DIR, '/'))
}
