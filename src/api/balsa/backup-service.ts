import type { Metadata, ServerWritableStream } from '@grpc/grpc-js'
import type { Clock } from '../../common/clock.ts'
import { BalsaError, DamagedDataError, UnavailableError, StopError } from '../../common/errors.ts'
import type { NodeId } from '../../raft/types.ts'
import { detailFrom, refusal, toError } from '../../wire/errors/error-detail.ts'
import type { BackupHead, BackupResponse } from '../../wire/admin/cluster.ts'
import { kvMethods } from '../../wire/services.ts'
import { NO_BYTES } from '../../wire/encoding/protobuf.ts'
import { WHOLE_RANGE } from '../../wire/keys/range.ts'
import type { ReadRequest } from '../../wire/keys/reads.ts'
import { rangeRequest, rangeResponse } from '../../wire/unary/reads.ts'
import type { PeerChannels } from '../../requests/peer-channels.ts'
import { grpcError, internalStatus } from '../../rpc/grpc-errors.ts'
import { STALE_NODE } from '../../replica/refusals.ts'
import type { Replica } from '../../replica/replica.ts'
import { ROOT } from '../../kv/access/access-control.ts'
import { ADMIN_ONLY } from '../../kv/access/permissions.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import type { CallGuard, CallGuards } from '../../requests/call-guard.ts'
import { status } from '../../rpc/status.ts'
import type { CallStatus } from '../../rpc/trailers.ts'
import { CHUNK_BYTES } from '../../storage/snapshot/chunk.ts'

type Call = ServerWritableStream<object, BackupResponse> & Caller

/** The maximum number of concurrent backups. Each one reads the entire state. */
export const MAX_CONCURRENT_BACKUPS = 2

/** A backup fails if its client reads nothing for this many milliseconds. An open backup blocks freeing space. */
export const STALL_TIMEOUT_MS = 5 * 60_000

/** The timeout for requesting the leader's revision, in milliseconds. */
const LEADER_TIMEOUT_MS = 5000

/** A read used only for its revision. It spans all keys, so it waits for every acknowledged write. */
export const REVISION_PROBE: ReadRequest = Object.freeze({
  keys: [],
  range: { ...WHOLE_RANGE, from: NO_BYTES, to: undefined, limit: 1, keysOnly: true },
  consistency: 'linearizable',
  revision: 0,
})

/** The part of the backup header that is the same for all of this node's backups. */
export type BackupAuthor = Pick<BackupHead, 'clusterId' | 'clusterName' | 'nodeId' | 'version'>

export interface BackupHandlerDeps {
  readonly replica: Replica
  readonly guards: CallGuards
  readonly channels: PeerChannels
  readonly author: BackupAuthor
  readonly clock: Clock
  /** The memory for the chunks of one backup that wait for its client. */
  readonly queueBytes: number
}

/**
 * `Cluster.Backup`: streams a consistent copy of the state from this node's own store, whether or not it is the
 * leader. The copy contains every write acknowledged before the call. To ensure this, the node gets a revision from a
 * linearizable read, waits until it has applied that revision, and writes a checkpoint.
 */
export function backupHandler(deps: BackupHandlerDeps): (call: Call) => void {
  let running = 0
  return (call) => {
    if (running >= MAX_CONCURRENT_BACKUPS) {
      call.emit('error', grpcError(refusal('RESOURCE_EXHAUSTED', 'this node is busy with other backups')))
      return
    }
    running++
    stream(call, deps)
      .catch((error: unknown) => {
        // Damage is permanent: the node must stop.
        if (error instanceof DamagedDataError) deps.replica.fail(error)
        call.emit('error', failureOf(error))
      })
      .finally(() => running--)
  }
}

async function stream(call: Call, deps: BackupHandlerDeps): Promise<void> {
  const { author, guards, replica } = deps
  using guard = guards.open(call, 'backup', ADMIN_ONLY)
  call.once('cancelled', () => guard.cancel())
  await whenAllowed(guard)
  // It might never apply the leader's revision. Without a leader, the read below fails.
  if (replica.isStale && replica.status.leader !== undefined) throw toError(STALE_NODE, { write: false })
  // Confirm immediately that this node is handling the backup, so that the client does not try another one in the
  // meantime.
  call.sendMetadata({ toHttp2Headers: () => ({}) } as Metadata)
  const snapshot = await replica.snapshot(await currentRevision(deps))
  try {
    const { stateBytes: estimatedBytes = 0 } =
      (await replica.diskStatus.read()) ?? replica.diskStatus.last ?? {}
    const clusterIdentity = replica.cluster.identity
    await send(
      call,
      { head: { ...author, clusterIdentity, meta: snapshot.meta.encoded, estimatedBytes } },
      guard,
      deps,
    )
    for await (const { bytes } of snapshot.chunks()) await send(call, { chunk: bytes }, guard, deps)
  } finally {
    await snapshot.close()
  }
  call.end()
}

/**
 * Returns a revision that includes all writes acknowledged so far. Falls back to the leader if this node cannot
 * determine it.
 */
async function currentRevision({ channels, replica }: BackupHandlerDeps): Promise<number> {
  const revisionOrLeader = await new Promise<number | NodeId>((resolve, reject) =>
    replica.store.read({
      body: REVISION_PROBE,
      user: ROOT,
      succeed: ({ revision }) => resolve(revision),
      fail: (error) => (error.leader === undefined ? reject(grpcError(error)) : resolve(error.leader.id)),
    }),
  )
  if (typeof revisionOrLeader === 'number') return revisionOrLeader
  const request = rangeRequest.encode(REVISION_PROBE)
  const { revision } = rangeResponse.decode(
    await channels.invoke(kvMethods.Range, request, revisionOrLeader, LEADER_TIMEOUT_MS),
  )
  return revision
}

/** Rejects if the caller has lost access or is gone. */
async function whenAllowed(guard: CallGuard): Promise<void> {
  const denied = await guard.decision()
  if (denied !== undefined) throw toError(denied, { write: false })
}

/** Sends a message and resolves when the client is ready for the next one. */
async function send(
  call: Call,
  message: BackupResponse,
  guard: CallGuard,
  { clock, queueBytes }: BackupHandlerDeps,
): Promise<void> {
  await whenAllowed(guard)
  let onSent: (() => void) | undefined
  call.write(message, () => onSent?.())
  if (call.writableLength * CHUNK_BYTES < queueBytes) return
  await new Promise<void>((resolve, reject) => {
    const cleanUp = (): void => {
      timer.cancel()
      onSent = undefined
      guard.onDecision = undefined
    }
    const proceed = (): void => {
      cleanUp()
      resolve()
    }
    const timer = clock.after(STALL_TIMEOUT_MS, () => {
      cleanUp()
      reject(
        new UnavailableError(
          `the client has not read any backup data for ${STALL_TIMEOUT_MS / 60_000} minutes`,
        ),
      )
    })
    onSent = proceed
    guard.onDecision = () => {
      if (guard.refusal !== undefined) proceed()
    }
  })
  await whenAllowed(guard)
}

function failureOf(error: unknown): CallStatus {
  if (error instanceof DamagedDataError) return grpcError(refusal('DAMAGED', error.message))
  if (error instanceof BalsaError) return grpcError(detailFrom(error))
  if (isServiceError(error)) return error
  if (!(error instanceof StopError)) return internalStatus(error)
  return grpcError(refusal('UNAVAILABLE', `this node cannot continue the backup: ${error.message}`))
}

/** True for a gRPC error, either from a read that this node refused or from the leader. */
function isServiceError(error: unknown): error is CallStatus {
  const code: unknown =
    typeof error === 'object' && error !== null && 'code' in error ? error.code : undefined
  return typeof code === 'number' && Object.values<number>(status).includes(code)
}
