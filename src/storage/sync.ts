import { open } from 'node:fs/promises'

/** Makes the content of a file durable. Rejects with the system's error. */
export function syncFile(path: string): Promise<void> {
  // Windows syncs only handles that are open for writing. Elsewhere, the file may be read-only.
  return sync(path, process.platform === 'win32' ? 'r+' : 'r')
}

/**
 * Makes the names in a directory durable. Rejects with the system's error. Does nothing on Windows, which refuses to sync a
 * directory that is open for reading; as in SQLite and PostgreSQL, names are left to the file system's journal there.
 */
export async function syncDirectory(path: string): Promise<void> {
  if (process.platform !== 'win32') await sync(path, 'r')
}

async function sync(path: string, flags: string): Promise<void> {
  const handle = await open(path, flags)
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}
