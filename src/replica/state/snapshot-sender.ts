import type { Logger } from 'pino'
import type { SnapshotRequest } from '../../raft/boundary.ts'
import type { LogIndex, LogPosition, NodeId } from '../../raft/types.ts'
import type { SnapshotCursor, StateSnapshot } from '../../storage/snapshot/snapshot.ts'
import {
  type SnapshotSource,
  type SnapshotTransfer,
  type Transport,
  MAX_CHUNKS_IN_FLIGHT,
} from '../../transport/transport.ts'
import type { Checkpointer } from './checkpointer.ts'

export interface SnapshotSenderDeps {
  readonly transport: Pick<Transport, 'sendSnapshot'>
  readonly logger: Logger
  readonly checkpointer: Pick<Checkpointer, 'snapshot'>
  /** The first snapshot id for this process. It must differ from the ids used by earlier processes. */
  readonly firstId: number
}

interface OutgoingSnapshot {
  readonly request: SnapshotRequest
  position: LogPosition | undefined
  transfer: SnapshotTransfer | undefined
  cancelled: boolean
}

/**
 * Sends snapshots from the leader to followers, each with its own view of the state (§5).
 *
 * A follower gets one at a time, because it discards an incomplete snapshot when it is offered another: two transfers
 * would interrupt each other forever. The core requests a second one if it has stopped waiting for the first, as when
 * the follower rejoins with a new disk.
 */
export class SnapshotSender {
  /** The total size of the chunks of all transfers. */
  sentBytes = 0
  readonly #deps: SnapshotSenderDeps
  readonly #inProgress = new Map<NodeId, OutgoingSnapshot>()
  #nextId: number
  /** While paused, the callbacks that resume the transfers. */
  #paused: (() => void)[] | undefined

  constructor(deps: SnapshotSenderDeps) {
    this.#deps = deps
    this.#nextId = deps.firstId
  }

  /**
   * Resolves to the snapshot's last entry, to undefined if the follower did not receive it, or to `superseded` if a
   * later request for the same follower took its place. Rejects if this node's disk fails.
   */
  async send(request: SnapshotRequest): Promise<LogPosition | 'superseded' | undefined> {
    const earlier = this.#inProgress.get(request.to)
    if (earlier !== undefined) cancelTransfer(earlier)
    const outgoing: OutgoingSnapshot = { request, position: undefined, transfer: undefined, cancelled: false }
    this.#inProgress.set(request.to, outgoing)
    const isLatest = (): boolean => this.#inProgress.get(request.to) === outgoing
    try {
      const position = await this.#takeAndTransfer(outgoing)
      return isLatest() ? position : 'superseded'
    } finally {
      if (isLatest()) this.#inProgress.delete(request.to)
    }
  }

  /** The last entry of the oldest snapshot being sent, or Infinity if there is none. */
  get heldIndex(): LogIndex {
    let held = Infinity
    for (const { position } of this.#inProgress.values()) held = Math.min(held, position?.index ?? Infinity)
    return held
  }

  /** Cancels all transfers, because this node is stopping or is no longer the leader. */
  cancel(): void {
    for (const outgoing of this.#inProgress.values()) cancelTransfer(outgoing)
    this.resume()
  }

  /** Holds back the chunks of all transfers. */
  pause(): void {
    this.#paused ??= []
  }

  resume(): void {
    for (const resume of this.#paused ?? []) resume()
    this.#paused = undefined
  }

  async #admit(bytes: number): Promise<void> {
    const paused = this.#paused
    if (paused !== undefined) await new Promise<void>((resume) => paused.push(resume))
    this.sentBytes += bytes
  }

  async #takeAndTransfer(outgoing: OutgoingSnapshot): Promise<LogPosition | undefined> {
    const snapshot = await this.#deps.checkpointer.snapshot()
    if (snapshot === undefined) return undefined
    try {
      return await this.#transfer(outgoing, snapshot)
    } finally {
      await snapshot.close()
    }
  }

  async #transfer(outgoing: OutgoingSnapshot, snapshot: StateSnapshot): Promise<LogPosition | undefined> {
    if (outgoing.cancelled) return undefined
    const { to, term } = outgoing.request
    const { position, encoded } = snapshot.meta
    outgoing.position = position
    const { logger, transport } = this.#deps
    logger.info({ peer: to, index: position.index }, `sending a snapshot to ${to}`)
    const offer = { term, id: this.#nextId++, meta: encoded }
    const source = new Source(snapshot, offer, (size) => this.#admit(size))
    outgoing.transfer = transport.sendSnapshot(to, source)
    const delivered = await outgoing.transfer.done
    const { chunks, bytes } = source
    if (delivered)
      logger.info({ peer: to, index: position.index, chunks, bytes }, `sent the snapshot to ${to}`)
    else
      logger.warn({ peer: to, index: position.index, chunks, bytes }, `failed to send the snapshot to ${to}`)
    return delivered ? position : undefined
  }
}

function cancelTransfer(outgoing: OutgoingSnapshot): void {
  outgoing.cancelled = true
  outgoing.transfer?.cancel()
}

/** Supplies a snapshot's chunks to the transport, by chunk number. */
class Source implements SnapshotSource {
  readonly offer: SnapshotSource['offer']
  readonly #snapshot: StateSnapshot
  readonly #admit: (bytes: number) => Promise<void>
  /** Cursors positioned after the most recent chunks, keyed by the number of chunks before them. */
  readonly #cursors = new Map<number, SnapshotCursor>()
  chunks = 0
  bytes = 0

  constructor(
    snapshot: StateSnapshot,
    offer: SnapshotSource['offer'],
    admit: (bytes: number) => Promise<void>,
  ) {
    this.#admit = admit
    this.#snapshot = snapshot
    this.offer = offer
  }

  chunksAfter(chunks: number): ReturnType<SnapshotSource['chunksAfter']> {
    const cursor = this.#cursors.get(chunks)
    if (cursor === undefined && chunks > 0) return undefined
    return this.#read(cursor)
  }

  async *#read(from: SnapshotCursor | undefined): AsyncGenerator<{ bytes: Uint8Array; last: boolean }> {
    for await (const { bytes, end, last } of this.#snapshot.chunks(from)) {
      this.#cursors.set(end.chunks, end)
      this.#cursors.delete(end.chunks - MAX_CHUNKS_IN_FLIGHT - 1)
      this.chunks = end.chunks
      this.bytes = end.bytes
      await this.#admit(bytes.length)
      yield { bytes, last }
    }
  }
}
