import { encodeBackup } from '../../content.ts'
import type { StateSnapshot } from '../../../storage/snapshot/snapshot.ts'
import type { BackupHead } from '../../../wire/admin/cluster.ts'
import type { Archive } from '../archive.ts'

/** The node that writes a base. */
export type BaseAuthor = Pick<BackupHead, 'clusterId' | 'clusterName' | 'nodeId' | 'version'>

/**
 * Stores a snapshot as a base, then closes it. The snapshot is verified as it streams, and is read only as fast as
 * the target accepts it.
 */
export async function storeBase(
  archive: Archive,
  snapshot: StateSnapshot,
  author: BaseAuthor,
  timeMs: number,
  stateBytes: number,
  signal: AbortSignal,
): Promise<void> {
  const { revision, encoded } = snapshot.meta
  async function* chunksOf(): AsyncGenerator<Uint8Array, void> {
    for await (const { bytes } of snapshot.chunks()) {
      signal.throwIfAborted()
      yield bytes
    }
  }
  const chunks = chunksOf()
  const head = { ...author, meta: encoded, estimatedBytes: 0 }
  try {
    await archive.writeBase(
      { revision, timeMs },
      encodeBackup({ head, chunks, createdAt: new Date(timeMs) }),
      stateBytes,
    )
  } finally {
    // A failed upload may have left the snapshot's iterator open.
    await chunks.return()
    await snapshot.close()
  }
}
