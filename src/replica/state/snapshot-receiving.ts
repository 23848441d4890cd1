import type { Logger } from 'pino'
import type { Clock, Timer } from '../../clock.ts'
import type { RaftNode } from '../../raft/node.ts'
import type { NodeId } from '../../raft/types.ts'
import type { DataDirectory } from '../../storage/data-directory.ts'
import { SnapshotError, type SnapshotBuilder } from '../../storage/snapshot/snapshot.ts'
import {
  type SnapshotAnswer,
  type SnapshotReceiver,
  type SnapshotSink,
  TransferError,
} from '../../transport/transport.ts'
import type { SnapshotOffer } from '../../wire/snapshot-frame.ts'
import type { Driver } from '../driver.ts'

/** How long an incomplete snapshot is kept without receiving more data, in milliseconds. */
const PATIENCE_MS = 60_000

export interface SnapshotReceivingParts {
  readonly directory: DataDirectory
  readonly driver: Pick<Driver, 'fail' | 'receiveSnapshot'>
  readonly raft: Pick<RaftNode, 'view'>
  readonly clock: Clock
  readonly logger: Logger
}

/** The snapshot being received. */
interface Receiving {
  readonly from: NodeId
  readonly offer: SnapshotOffer
  readonly directory: string
  readonly builder: SnapshotBuilder
  /** The sink for the current connection. */
  sink: Sink | undefined
  /** The most recent operation on the builder. */
  work: Promise<unknown>
  patience: Timer | undefined
  /** True while it is being installed, at which point it can no longer be discarded. */
  finishing: boolean
}

/**
 * Receives snapshots one at a time, each into its own directory next to the current state (Figure 5.3). If the
 * connection breaks, the transfer can resume on another one. A snapshot from a newer leader replaces an incomplete
 * one.
 */
export class SnapshotReceiving implements SnapshotReceiver {
  readonly #parts: SnapshotReceivingParts
  #current: Receiving | undefined
  /** Serializes the handling of offers. */
  #offers: Promise<unknown> = Promise.resolve()
  #closed = false

  constructor(parts: SnapshotReceivingParts) {
    this.#parts = parts
  }

  offered(from: NodeId, offer: SnapshotOffer): Promise<SnapshotAnswer> {
    const answer = this.#offers.then(() => this.#answer(from, offer))
    this.#offers = answer.catch((error: unknown) => this.#parts.driver.fail(error))
    return answer
  }

  /** Stops receiving and removes any incomplete snapshot. */
  async close(): Promise<void> {
    this.#closed = true
    await this.#offers
    await this.#discard()
  }

  async #answer(from: NodeId, offer: SnapshotOffer): Promise<SnapshotAnswer> {
    const parts = this.#parts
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
      const directory = parts.directory.newStateName()
      const builder = await parts.directory.buildState(directory, offer.meta)
      const { position } = builder.meta
      const isOld = position.index <= parts.raft.view().commitIndex
      if (isOld || position.term > offer.term) {
        await builder.discard()
        return isOld
          ? { type: 'have' }
          : { type: 'refuse', reason: "the snapshot's term is higher than its sender's" }
      }
      parts.logger.info({ peer: from, index: position.index }, `receiving a snapshot from ${from}`)
      const receiving: Receiving = {
        from,
        offer,
        directory,
        builder,
        sink: undefined,
        work: Promise.resolve(),
        patience: undefined,
        finishing: false,
      }
      receiving.patience = parts.clock.after(PATIENCE_MS, () => this.#giveUp(receiving))
      this.#current = receiving
      return { type: 'take', sink: this.#sinkFor(receiving) }
    } catch (error) {
      if (error instanceof SnapshotError) return { type: 'refuse', reason: error.message }
      throw error
    }
  }

  #sinkFor(receiving: Receiving): Sink {
    return (receiving.sink = new Sink(
      receiving.builder,
      (chunk) => this.#add(receiving, chunk),
      () => this.#finish(receiving),
    ))
  }

  async #add(receiving: Receiving, chunk: Uint8Array): Promise<void> {
    receiving.patience?.cancel()
    receiving.patience = this.#parts.clock.after(PATIENCE_MS, () => this.#giveUp(receiving))
    await this.#guarded(receiving, () => receiving.builder.add(chunk))
  }

  async #finish(receiving: Receiving): Promise<void> {
    const parts = this.#parts
    const { from, offer, directory, builder } = receiving
    await this.#guarded(receiving, async () => {
      await builder.finish()
      if (this.#closed || receiving !== this.#current)
        throw new TransferError('the snapshot transfer was canceled', { resumable: false })
      receiving.finishing = true
      const { position, configuration } = builder.meta
      const counts = await parts.driver.receiveSnapshot({
        from,
        term: offer.term,
        position,
        configuration,
        directory,
      })
      this.#over(receiving)
      if (counts)
        parts.logger.info({ peer: from, index: position.index }, `installed the snapshot from ${from}`)
      else await parts.directory.removeState(directory)
    })
  }

  /** Runs an operation on the snapshot. If it fails and the transfer cannot resume, discards the snapshot. */
  async #guarded(receiving: Receiving, run: () => Promise<void>): Promise<void> {
    const work = run()
    receiving.work = work.catch(() => {})
    try {
      await work
    } catch (error) {
      if (!(error instanceof SnapshotError)) {
        if (!(error instanceof TransferError)) this.#parts.driver.fail(error)
        throw error
      }
      if (!error.resumable && receiving === this.#current) {
        this.#parts.logger.warn({ peer: receiving.from, err: error }, 'cannot use the snapshot')
        await this.#discard()
      }
      throw new TransferError(error.message, { resumable: error.resumable, cause: error })
    }
  }

  #giveUp(receiving: Receiving): void {
    if (receiving !== this.#current || receiving.finishing) return
    this.#offers = this.#offers
      .then(() => (receiving === this.#current && !receiving.finishing ? this.#discard() : undefined))
      .catch((error: unknown) => this.#parts.driver.fail(error))
  }

  #over(receiving: Receiving): void {
    receiving.patience?.cancel()
    receiving.sink?.end()
    if (this.#current === receiving) this.#current = undefined
  }

  async #discard(): Promise<void> {
    const current = this.#current
    if (current === undefined || current.finishing) return
    this.#over(current)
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
