import { once } from 'node:events'
import { PassThrough } from 'node:stream'
import { timeOfDay } from '../../clock.ts'
import { writeBackup } from '../../storage/backup/content.ts'
import type { StateSnapshot } from '../../storage/snapshot/snapshot.ts'
import type { BackupHead } from '../../wire/cluster.ts'
import type { Archive } from '../archive.ts'

/** The node that writes a base. */
export type BaseAuthor = Pick<BackupHead, 'clusterId' | 'clusterName' | 'nodeId' | 'version'>

/** Stores a snapshot as a base, and closes it. It is checked on the way, and read only as fast as the target takes it. */
export async function storeBase(
  archive: Archive,
  snapshot: StateSnapshot,
  author: BaseAuthor,
  stopped: AbortSignal,
): Promise<void> {
  const { revision, encoded } = snapshot.meta
  const timeMs = timeOfDay()
  const ended = new AbortController()
  // Its errors reach `writeBase`, which reads it.
  const pipe = new PassThrough().on('error', () => {})
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for await (const { bytes } of snapshot.chunks()) {
      stopped.throwIfAborted()
      yield bytes
    }
  }
  const read = writeBackup({
    head: { ...author, meta: encoded, estimatedBytes: 0 },
    chunks: chunks(),
    createdAt: new Date(timeMs),
    async write(bytes) {
      if (!pipe.write(bytes)) await once(pipe, 'drain', { signal: ended.signal })
    },
  }).then(
    () => pipe.end(),
    (error: Error) => pipe.destroy(error),
  )
  try {
    await archive.writeBase({ revision, timeMs }, pipe)
  } finally {
    ended.abort()
    await read
    await snapshot.close()
  }
}
