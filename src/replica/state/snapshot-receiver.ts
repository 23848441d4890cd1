import type { Logger } from 'pino'
import type { Clock, Timer } from '../../common/clock.ts'
import type { RaftNode } from '../../raft/node.ts'
import type { NodeId } from '../../raft/types.ts'
import type { DataDirectory } from '../../storage/data-directory.ts'
import { SnapshotError, type SnapshotBuilder } from '../../storage/snapshot/snapshot.ts'
import {
  type SnapshotDecision,
  type SnapshotReceiver,
  type SnapshotSink,
  TransferError,
} from '../../transport/transport.ts'
import type { SnapshotOffer } from '../../wire/peers/snapshot-frame.ts'
import type { Driver } from '../driver.ts'

/** How long an incomplete snapshot is kept without receiving more data, in milliseconds. */
const IDLE_TIMEOUT_MS = 60_000

export interface SnapshotReceiverDeps {
  readonly directory: DataDirectory
  readonly driver: Pick<Driver, 'fail' | 'receiveSnapshot'>
  readonly raft: Pick<RaftNode, 'view'>
  readonly clock: Clock
  readonly logger: Logger
}

/** The snapshot being received. */
interface IncomingSnapshot {
  readonly from: NodeId
  readonly offer: SnapshotOffer
  readonly directory: string
  readonly builder: SnapshotBuilder
  /** The sink for the current connection. */
  sink: Sink | undefined
  /** The most recent operation on the builder. */
  work: Promise<unknown>
  idleTimer: Timer | undefined
  /** True while it is being installed, at which point it can no longer be discarded. */
  finishing: boolean
}

/**
 * Receives snapshots one at a time, each into its own directory next to the current state (Figure 5.3). If the
 * connection breaks, the transfer can resume on another one. A snapshot from a newer leader replaces an incomplete
 * one.
 */
export class ReplicaSnapshotReceiver implements SnapshotReceiver {
  readonly #deps: SnapshotReceiverDeps
  #current: IncomingSnapshot | undefined
  /** Serializes the handling of offers. */
  #offers: Promise<unknown> = Promise.resolve()
  #closed = false

  constructor(deps: SnapshotReceiverDeps) {
    this.#deps = deps
  }

  offered(from: NodeId, offer: SnapshotOffer): Promise<SnapshotDecision> {
    const response = this.#offers.then(() => this.#handleOffer(from, offer))
    this.#offers = response.catch((error: unknown) => this.#deps.driver.fail(error))
    return response
  }

  /** Stops receiving and removes any incomplete snapshot. */
  async close(): Promise<void> {
    this.#closed = true
    await this.#offers
    await this.#discard()
  }

  async #handleOffer(from: NodeId, offer: SnapshotOffer): Promise<SnapshotDecision> {
    const deps = this.#deps
    if (this.#closed) return { type: 'refuse', reason: 'this node is stopping' }
    const current = this.#current
    if (current?.finishing) return { type: 'refuse', reason: 'another snapshot is being installed' }
    if (current?.from === from && current.offer.id === offer.id && current.offer.term === offer.term) {
      current.sink?.end()
      await current.work
      if (current === this.#current) return { type: 'take', sink: this.#sinkFor(current) }
    } else if (current !== undefined && current.offer.term > offer.term) {
      return { type: 'refuse', reason: 'a newer leader is sending a snapshot' }
    }
    await this.#discard()
    try {
      const directory = await deps.directory.newStateName()
      const builder = await deps.directory.buildState(directory, offer.meta)
      const { position } = builder.meta
      const isOld = position.index <= deps.raft.view().commitIndex
      if (isOld || position.term > offer.term) {
        await builder.discard()
        return isOld
          ? { type: 'have' }
          : { type: 'refuse', reason: "the snapshot's term is higher than its sender's" }
      }
      deps.logger.info({ peer: from, index: position.index }, `receiving a snapshot from ${from}`)
      const incoming: IncomingSnapshot = {
        from,
        offer,
        directory,
        builder,
        sink: undefined,
        work: Promise.resolve(),
        idleTimer: undefined,
        finishing: false,
      }
      incoming.idleTimer = deps.clock.after(IDLE_TIMEOUT_MS, () => this.#onIdleTimeout(incoming))
      this.#current = incoming
      return { type: 'take', sink: this.#sinkFor(incoming) }
    } catch (error) {
      if (error instanceof SnapshotError) return { type: 'refuse', reason: error.message }
      throw error
    }
  }

  #sinkFor(incoming: IncomingSnapshot): Sink {
    return (incoming.sink = new Sink(
      incoming.builder,
      (chunk) => this.#add(incoming, chunk),
      () => this.#finish(incoming),
    ))
  }

  async #add(incoming: IncomingSnapshot, chunk: Uint8Array): Promise<void> {
    incoming.idleTimer?.cancel()
    incoming.idleTimer = this.#deps.clock.after(IDLE_TIMEOUT_MS, () => this.#onIdleTimeout(incoming))
    await this.#guarded(incoming, () => incoming.builder.add(chunk))
  }

  async #finish(incoming: IncomingSnapshot): Promise<void> {
    const deps = this.#deps
    const { from, offer, directory, builder } = incoming
    await this.#guarded(incoming, async () => {
      await builder.finish()
      if (this.#closed || incoming !== this.#current)
        throw new TransferError('the snapshot transfer was canceled', { resumable: false })
      incoming.finishing = true
      const { position, configuration } = builder.meta
      const isInstalled = await deps.driver.receiveSnapshot({
        from,
        term: offer.term,
        position,
        configuration,
        directory,
      })
      this.#endTransfer(incoming)
      if (isInstalled)
        deps.logger.info({ peer: from, index: position.index }, `installed the snapshot from ${from}`)
      else await deps.directory.removeState(directory)
    })
  }

  /** Runs an operation on the snapshot. If it fails and the transfer cannot resume, discards the snapshot. */
  async #guarded(incoming: IncomingSnapshot, run: () => Promise<void>): Promise<void> {
    const work = run()
    incoming.work = work.catch(() => {})
    try {
      await work
    } catch (error) {
      if (!(error instanceof SnapshotError)) {
        if (!(error instanceof TransferError)) this.#deps.driver.fail(error)
        throw error
      }
      if (!error.resumable && incoming === this.#current) {
        this.#deps.logger.warn({ peer: incoming.from, err: error }, 'cannot use the snapshot')
        await this.#discard()
      }
      throw new TransferError(error.message, { resumable: error.resumable, cause: error })
    }
  }

  #onIdleTimeout(incoming: IncomingSnapshot): void {
    if (incoming !== this.#current || incoming.finishing) return
    this.#offers = this.#offers
      .then(() => (incoming === this.#current && !incoming.finishing ? this.#discard() : undefined))
      .catch((error: unknown) => this.#deps.driver.fail(error))
  }

  #endTransfer(incoming: IncomingSnapshot): void {
    incoming.idleTimer?.cancel()
    incoming.sink?.end()
    if (this.#current === incoming) this.#current = undefined
  }

  async #discard(): Promise<void> {
    const current = this.#current
    if (current === undefined || current.finishing) return
    this.#endTransfer(current)
    await current.work
    await current.builder.discard()
  }
}

/** Accepts chunks from one connection, and rejects them once another connection has taken over. */
class Sink implements SnapshotSink {
  readonly #builder: SnapshotBuilder
  readonly #add: (chunk: Uint8Array) => Promise<void>
  readonly #finish: () => Promise<void>
  #ended = false

  constructor(
    builder: SnapshotBuilder,
    add: (chunk: Uint8Array) => Promise<void>,
    finish: () => Promise<void>,
  ) {
    this.#builder = builder
    this.#add = add
    this.#finish = finish
  }

  get chunks(): number {
    return this.#builder.cursor?.chunks ?? 0
  }

  get complete(): boolean {
    return this.#builder.complete
  }

  async add(chunk: Uint8Array): Promise<void> {
    this.#assertOpen()
    await this.#add(chunk)
  }

  async finish(): Promise<void> {
    this.#assertOpen()
    await this.#finish()
  }

  end(): void {
    this.#ended = true
  }

  #assertOpen(): void {
    if (this.#ended) throw new TransferError('another connection has taken over', { resumable: true })
  }
}
