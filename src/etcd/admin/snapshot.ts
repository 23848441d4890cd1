import { DamagedDataError, DiskFullError, UnavailableError } from '../../errors.ts'
import { ADMINISTRATION } from '../../kv/rights.ts'
import { status } from '../../rpc/status.ts'
import { ANYTHING, MOST_BACKUPS, STALL_MS } from '../../services/backup-service.ts'
import type { Caller } from '../../services/routed-request.ts'
import type { ScratchOptions } from '../../storage/etcd-snapshot/scratch.ts'
import type { EtcdSnapshotWriter } from '../../storage/etcd-snapshot/writer.ts'
import { StateBuilder } from '../../storage/snapshot/builder.ts'
import type { Send } from '../calls.ts'
import { EtcdError, errors } from '../errors.ts'
import type { Method } from '../messages.ts'
import type { EtcdNode } from '../node.ts'
import { ETCD_CLUSTER_VERSION } from './maintenance.ts'

/** The place for the temporary files of snapshots. */
export type SnapshotSpace = Omit<ScratchOptions, 'signal'>

/** `Maintenance.Snapshot`: streams this node's state as a file that `etcdutl snapshot restore` takes. */
export function snapshotResponder(
  node: EtcdNode,
  method: Method,
  space: SnapshotSpace,
): (request: object, caller: Caller, send: Send) => Promise<void> {
  let running = 0
  return async (_request, caller, send) => {
    const gone = new AbortController()
    caller.whenCancelled?.(() => gone.abort(errors.canceled))
    await node.check(caller, ADMINISTRATION)
    if (running >= MOST_BACKUPS) throw errors.tooManyRequests
    running++
    try {
      const { EtcdSnapshotWriter } = await import('../../storage/etcd-snapshot/writer.ts')
      await using writer = new EtcdSnapshotWriter({ ...space, signal: gone.signal })
      // A caller has one listener, which the read must not replace.
      const whenCancelled = (run: () => void): void => gone.signal.addEventListener('abort', run)
      const header = node.header(await copyState(node, { ...caller, whenCancelled }, writer))
      let remaining = writer.databaseBytes
      for await (const blob of writer.pieces()) {
        remaining = Math.max(0, remaining - blob.length)
        const response = { header, remaining_bytes: remaining, blob, version: ETCD_CLUSTER_VERSION }
        await unlessStalled(node, send(method.responseSerialize(response)))
      }
    } catch (error) {
      // Damage is permanent: the node must stop.
      if (error instanceof DamagedDataError) node.replica.fail(error)
      if (error instanceof UnavailableError) throw new EtcdError(status.UNAVAILABLE, error.message)
      if (!(error instanceof DiskFullError)) throw error
      const advice = 'run `balsa backup --format etcd` on another machine'
      throw new EtcdError(status.RESOURCE_EXHAUSTED, `${error.message}: ${advice}`)
    } finally {
      running--
    }
  }
}

/** Returns the revision of the copy. As in etcd, a node without a leader gives what it has: it may be the last one left. */
async function copyState(
  { replica, store }: EtcdNode,
  caller: Caller,
  writer: EtcdSnapshotWriter,
): Promise<number> {
  const { revision } =
    replica.view().leader === undefined ? replica.machine : await store.read(ANYTHING, caller)
  const snapshot = await replica.snapshot(revision)
  const builder = new StateBuilder(snapshot.meta, writer.destination)
  try {
    writer.begin(snapshot.meta.encoded)
    for await (const { bytes } of snapshot.chunks()) await builder.add(bytes)
  } finally {
    await snapshot.close()
  }
  await builder.finish()
  return snapshot.meta.revision
}

/** Gives up on a client that stops reading, which would otherwise keep the temporary files forever. */
function unlessStalled({ clock }: EtcdNode, sending: Promise<void>): Promise<void> {
  return new Promise((resolve, reject) => {
    const message = `the client has read nothing of the snapshot for ${STALL_MS / 60_000} minutes`
    const timer = clock.after(STALL_MS, () => reject(new UnavailableError(message)))
    sending.finally(() => timer.cancel()).then(resolve, reject)
  })
}
