import { fdatasync, fsync, writev } from 'node:fs'
import { type FileHandle, open as openHandle } from 'node:fs/promises'
import { promisify } from 'node:util'

/**
 * Use this instead of `open` from `node:fs/promises`. Yarn's Plug'n'Play replaces file handles with its own, which cannot
 * be synced or disposed of, and whose `writev` leaves a gap after a short write. Their descriptors are real.
 */
export async function open(...args: Parameters<typeof openHandle>): Promise<FileHandle> {
  const file = await openHandle(...args)
  if (process.versions['pnp'] === undefined) return file
  return Object.assign(file, {
    sync: () => promisify(fsync)(file.fd),
    datasync: () => promisify(fdatasync)(file.fd),
    writev: (buffers: Uint8Array[], position?: number) => promisify(writev)(file.fd, buffers, position),
    [Symbol.asyncDispose]: () => file.close(),
  })
}
