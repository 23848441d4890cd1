import { DamagedDataError, DiskFullError, UnavailableError } from '../../../common/errors.ts'
import { ADMIN_ONLY } from '../../../kv/access/permissions.ts'
import { status } from '../../../rpc/status.ts'
import { REVISION_PROBE, MAX_CONCURRENT_BACKUPS, STALL_TIMEOUT_MS } from '../../balsa/backup-service.ts'
import type { Caller } from '../../../rpc/message-stream.ts'
import type { Send } from '../calls.ts'
import { EtcdError, errorOf, errors } from '../errors.ts'
import type { Method } from '../messages.ts'
import type { EtcdNode } from '../node.ts'
import { hasCredentials, whenAllowed } from '../store.ts'
import { ETCD_CLUSTER_VERSION } from './maintenance.ts'

/** Writes this node's state, at `minRevision` or later, to a temporary file in etcd's format. */
export type WriteSnapshot = (minRevision: number, signal: AbortSignal) => Promise<SnapshotFile>

interface SnapshotFile extends AsyncDisposable {
  readonly revision: number
  /** The size excluding the hash, which is the last chunk. */
  readonly databaseBytes: number
  chunks(): AsyncIterable<Uint8Array>
}

/** `Maintenance.Snapshot`: streams this node's state as a file for `etcdutl snapshot restore`. */
export function snapshotResponder(
  node: EtcdNode,
  method: Method,
  write: WriteSnapshot,
): (request: object, caller: Caller, send: Send) => Promise<void> {
  let running = 0
  return async (_request, caller, send) => {
    const cancellation = new AbortController()
    using guard = node.deps.guards.open(caller, 'backup', ADMIN_ONLY)
    guard.onDecision = () => {
      if (guard.refusal !== undefined) cancellation.abort(errorOf(guard.refusal, hasCredentials(caller)))
    }
    caller.onCancel?.(() => guard.cancel())
    await node.whenServing()
    await whenAllowed(guard, caller)
    if (running >= MAX_CONCURRENT_BACKUPS) throw errors.tooManyRequests
    running++
    try {
      // A caller holds only one cancellation listener, and the read must not replace ours.
      const onCancel = (listener: () => void): void => cancellation.signal.addEventListener('abort', listener)
      await using file = await write(
        await currentRevision(node, { ...caller, onCancel }),
        cancellation.signal,
      )
      const header = node.header(file.revision)
      let remaining = file.databaseBytes
      for await (const blob of file.chunks()) {
        remaining = Math.max(0, remaining - blob.length)
        const response = { header, remaining_bytes: remaining, blob, version: ETCD_CLUSTER_VERSION }
        await whenAllowed(guard, caller)
        await withStallTimeout(node, send(method.responseSerialize(response)), cancellation.signal)
      }
    } catch (error) {
      // Corruption is permanent, so the node must stop.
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

/** As in etcd, a node without a leader serves its local state, since it may be the only survivor. */
async function currentRevision({ replica, store }: EtcdNode, caller: Caller): Promise<number> {
  if (replica.view().leader === undefined) return replica.machine.revision
  return (await store.read(REVISION_PROBE, caller)).revision
}

/** Times out if the client stops reading, which would otherwise keep the temporary files around forever. */
function withStallTimeout({ clock }: EtcdNode, sending: Promise<void>, signal: AbortSignal): Promise<void> {
  return new Promise((resolve, reject) => {
    const message = `the client has not read any snapshot data for ${STALL_TIMEOUT_MS / 60_000} minutes`
    const timer = clock.after(STALL_TIMEOUT_MS, () => reject(new UnavailableError(message)))
    const abort = (): void => reject(signal.reason as EtcdError)
    const cleanUp = (): void => {
      timer.cancel()
      signal.removeEventListener('abort', abort)
    }
    signal.addEventListener('abort', abort)
    sending.finally(cleanUp).then(resolve, reject)
  })
}
