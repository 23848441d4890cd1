import { open } from '../workarounds/file-handles.ts'

/** Makes a file's contents durable. Rejects with the underlying system error. */
export function syncFile(path: string): Promise<void> {
  // Windows can only sync handles that are open for writing. Elsewhere, the file may be read-only.
  return sync(path, process.platform === 'win32' ? 'r+' : 'r')
}

/**
 * Makes a directory's entries durable. Rejects with the underlying system error. Does nothing on Windows, which
 * cannot sync a directory opened for reading; like SQLite and PostgreSQL, we rely on the file system's journal there.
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
