import { AbortedError, type BalsaError } from '../../common/errors.ts'
import { unpooled } from '../../common/unpooled.ts'
import { anyOf } from '../calls/abort-signals.ts'
import type { Lease } from '../leases/leases.ts'
import { type AcquiredTurn, keyGoneError, type QueueClient, type Waiter, waitUntilGone } from './queue.ts'
import { discard, type StoreDeps, transact } from './join.ts'
import { MAX_TIMEOUT_MS } from '../calls/arguments.ts'
import type { Namespace } from '../calls/namespace.ts'
import {
  type Holder,
  PLAIN_RESPONSE_BYTES,
  releaseTransaction,
} from '../../coordination/lock-transactions.ts'

/** The position at the front of a queue: a held lock or a won election. */
export class Turn {
  /** The key that represents the holder. Its `createRevision` is the token. */
  readonly key: string
  /** A fencing token, greater than that of everyone who joined the queue earlier. */
  readonly token: number
  /**
   * Aborted when the lock or leadership is lost or may be about to be. This happens before anyone else can take over,
   * as measured by the local clock. A paused process finds out only afterward; use `token` to guard against that.
   *
   * The reason is the cause of the loss. If its code is ABORTED, there may already be a new holder. Otherwise, the lease
   * could not be renewed or the credentials were refused, and you have a tenth of `ttlMs` left to stop.
   *
   * It is also aborted by `stopSignal`, after `maxHoldMs`, and by closing the client.
   */
  readonly signal: AbortSignal
  readonly #lease: Lease
  /** Aborted once the turn is lost or released. */
  readonly #ended = new AbortController()
  readonly #stopped = new AbortController()
  readonly #overdue = new AbortController()
  readonly #stopSignal: AbortSignal | undefined
  /** The reason of `#ended`, if the holder gave up the turn. */
  #release: AbortedError | undefined
  #isVacated = false
  #keptUntil: Promise<void> | undefined

  /** @internal */
  constructor({ client, key, lease, token, revision, stopSignal }: AcquiredTurn) {
    this.key = key
    this.token = token
    this.signal = anyOf(this.#ended.signal, this.#stopped.signal, this.#overdue.signal, stopSignal)
    this.#lease = lease
    this.#stopSignal = stopSignal
    const onLeaseEnd = (): void => this.lose(lease.signal.reason as BalsaError)
    if (lease.signal.aborted) onLeaseEnd()
    else lease.signal.addEventListener('abort', onLeaseEnd)
    void this.#guard(client, { key, createRevision: token, lease: lease.id }, revision)
  }

  /** @internal */
  get leaseId(): string {
    return this.#lease.id
  }

  /** @internal */
  get ttlMs(): number {
    return this.#lease.ttlMs
  }

  /** @internal */
  get hasLease(): boolean {
    return !this.#lease.signal.aborted
  }

  /**
   * Like `signal`, but ignores requests to stop.
   *
   * @internal
   */
  get lossSignal(): AbortSignal {
    return this.#ended.signal
  }

  /**
   * The cause, if the turn was lost before it was released.
   *
   * @internal
   */
  get loss(): BalsaError | undefined {
    return this.wasReleased ? undefined : (this.#ended.signal.reason as BalsaError | undefined)
  }

  /**
   * True if the holder gave it up before it was lost.
   *
   * @internal
   */
  get wasReleased(): boolean {
    return this.#release !== undefined
  }

  /**
   * True if `signal` was aborted by anything but the holder's own release.
   *
   * @internal
   */
  get wasInterrupted(): boolean {
    return this.signal.aborted && this.signal.reason !== this.#release
  }

  /**
   * True if the holder was told to stop, even after a loss.
   *
   * @internal
   */
  get wasStopped(): boolean {
    return this.#stopped.signal.aborted || this.#stopSignal?.aborted === true
  }

  /**
   * Makes a release return immediately, and revoke the lease only after `work`.
   *
   * @internal
   */
  keepUntil(work: Promise<void>): void {
    this.#keptUntil = work
  }

  /** @internal */
  holderIn(namespace: Namespace): Holder {
    return { key: unpooled(namespace.key(this.key)), lease: BigInt(this.leaseId), token: this.token }
  }

  /**
   * Notes that the key has left the queue, so that a release need not wait for the end of the lease.
   *
   * @internal
   */
  markVacated(): void {
    this.#isVacated = true
  }

  /**
   * Passes the turn on, and resolves to whether it was held until then. Waits out an outage for as long as the lease
   * lasts, in one request, because only that gets the original response after a retry.
   *
   * @internal
   */
  async vacate(deps: StoreDeps): Promise<boolean> {
    this.#ended.signal.throwIfAborted()
    this.#giveUp()
    const { signal } = this.#lease
    const transaction = releaseTransaction(this.holderIn(deps.namespace))
    try {
      const { succeeded } = await transact(
        deps,
        transaction,
        { signal, timeoutMs: MAX_TIMEOUT_MS },
        PLAIN_RESPONSE_BYTES,
      )
      if (succeeded) this.markVacated()
      return succeeded
    } catch (error) {
      signal.throwIfAborted()
      throw error
    }
  }

  /**
   * Tells the holder to stop, but keeps the turn.
   *
   * @internal
   */
  stop(reason: BalsaError): void {
    this.#stopped.abort(reason)
  }

  /**
   * Tells the holder to stop, and keeps the turn only until its lease expires.
   *
   * @internal
   */
  endHold(reason: BalsaError): void {
    this.#lease.letExpire()
    this.#overdue.abort(reason)
  }

  /** @internal */
  lose(cause: BalsaError): void {
    this.#ended.abort(cause)
  }

  /** Another client may delete or overwrite the key. The turn is then lost even though the lease is still alive. */
  async #guard(client: QueueClient, waiter: Waiter, revision: number): Promise<void> {
    try {
      await waitUntilGone(client, [waiter], revision, this.#lease.ttlMs, this.#ended.signal)
      this.lose(keyGoneError(this.key))
    } catch (error) {
      // Closing the client ends the watch, but not the turn of a task. Otherwise, a loss could now go unnoticed.
      if (!this.#stopped.signal.aborted) this.lose(error as BalsaError)
    }
  }

  /**
   * Passes the turn to the next waiter. If this fails, that happens when the lease expires.
   *
   * @internal
   */
  protected async leave(end = (lease: Lease) => lease.revoke()): Promise<void> {
    this.#giveUp()
    if (this.#isVacated) discard([this.#lease])
    else if (this.#keptUntil !== undefined) void this.#keptUntil.then(() => discard([this.#lease]))
    else await end(this.#lease)
  }

  #giveUp(): void {
    if (!this.#ended.signal.aborted) this.#release = new AbortedError('the lock or leadership was released')
    this.#ended.abort(this.#release)
  }

  /**
   * Releases the lock or leadership. Never rejects, and does not wait out an outage, because the block's work is done
   * and the lease will expire anyway.
   */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.leave((lease) => lease[Symbol.asyncDispose]())
  }
}

/** A lock, held until you call `release`. */
export class Lock extends Turn {
  #isMarkedFinished = false

  /**
   * Declares that the task of `runOnce` or `lock` has done all its work. Without this, a task that returns after `signal`
   * was aborted counts as stopped, and a job is not recorded. It is bound, so you can destructure it.
   */
  get markFinished(): () => void {
    return () => void (this.#isMarkedFinished = true)
  }

  /** @internal */
  get isMarkedFinished(): boolean {
    return this.#isMarkedFinished
  }

  /**
   * True if a task that returns now has done all its work.
   *
   * @internal
   */
  get hasFinished(): boolean {
    return this.#isMarkedFinished || !this.wasInterrupted
  }

  /** Releases the lock to the next waiter. */
  release(): Promise<void> {
    return this.leave()
  }
}

/** The leadership won in an election, held until you call `resign`. */
export class Leadership extends Turn {
  /** Gives up leadership to the next candidate. */
  resign(): Promise<void> {
    return this.leave()
  }
}
