import { isUtf8 } from 'node:buffer'
import { EventEmitter } from 'node:events'
import type { Clock } from '../../common/clock.ts'
import {
  AbortedError,
  BalsaError,
  CompactedError,
  InvalidArgumentError,
  RestoredError,
} from '../../common/errors.ts'
import { SortedSet } from '../../common/sorted-set.ts'
import { type CallOptions, checkOptions, checkRevision, MAX_TIMEOUT_MS } from '../calls/arguments.ts'
import { CompositeCall } from '../calls/composite-call.ts'
import { withDeadline } from '../calls/deadline.ts'
import type { Reporter } from '../monitoring/reporter.ts'
import { detached } from '../network/detached.ts'
import { RevisionWaiters, type WaitTarget } from './revision-waiters.ts'
import { retryRead } from '../calls/retry.ts'
import { type Change, deletionOf, type Entry, putOf } from '../calls/results.ts'
import type { PagedScan } from '../keys/scan.ts'
import { MIN_SILENCE_MS, type Watch } from './watch.ts'

export interface MirrorEvents {
  /** A change has been applied to the map, along with all other changes in its revision. */
  change: [change: Change]
  /** Follows the `change` events of all whole revisions that have arrived together. Use it to reload once per burst. */
  batch: [changes: readonly Change[]]
  /** `connected` has become true. */
  connect: []
  /** `connected` has become false. The map keeps its contents. */
  disconnect: []
  /** The map has stopped updating, although neither the mirror nor the client was closed. */
  error: [error: BalsaError]
}

/** An alias, because the iterator types have different names in different TypeScript versions. */
export type Entries = ReadonlyMap<string, Entry>

export interface MirrorOptions {
  /** Wait for an unavailable cluster, as a watch does. By default, the initial scan times out like any other scan. */
  readonly wait?: boolean | undefined
  /** Aborts the initial scan with ABORTED. Has no effect once the mirror is open. */
  readonly signal?: AbortSignal | undefined
  /** Fail with TIMEOUT if the initial scan takes longer than this many milliseconds, even with `wait`. */
  readonly timeoutMs?: number | undefined
}

/** How a mirror reads and watches its range. */
export interface MirrorSource {
  scan(signal?: AbortSignal): PagedScan<Entry>
  watch(fromRevision: number): Watch
}

export interface MirrorDeps {
  readonly clock: Clock
  readonly reporter: Reporter
  /** The client's timeout. */
  readonly timeoutMs: number
  readonly isClientClosed: () => boolean
}

interface Snapshot {
  readonly revision: number
  readonly entries: Map<string, Entry>
}

const WAIT_OPTIONS = new Set<string>(['timeoutMs', 'signal', 'failFast'] satisfies (keyof CallOptions)[])

/**
 * A live in-memory copy of a range: a map from keys, as strings, to entries, in key order. It is always a consistent
 * snapshot at `revision`. To see your own write in it, call `waitForRevision`.
 */
export class Mirror extends EventEmitter<MirrorEvents> implements Entries {
  readonly #source: MirrorSource
  readonly #deps: MirrorDeps
  readonly #waiters: RevisionWaiters
  #entries = new Map<string, Entry>()
  readonly #keys = new SortedSet<string>(isAtMost)
  /** The revision of the last scan, change or probe. The watch counts a change only once the listeners have returned. */
  #appliedRevision = 0
  #watch: Watch | undefined
  #isClosed = false
  /** The state last reported to listeners. */
  #wasConnected = false

  private constructor(source: MirrorSource, deps: MirrorDeps) {
    super()
    this.#source = source
    this.#deps = deps
    const target: WaitTarget = {
      revision: () => this.revision,
      openProbe: () => (this.connected ? source.watch(this.revision + 1) : undefined),
      unchangedUpTo: (revision) => {
        this.#appliedRevision = Math.max(this.#appliedRevision, revision)
      },
    }
    this.#waiters = new RevisionWaiters(target, deps.clock)
  }

  /**
   * Resolves once the initial scan is complete. Rejects like a scan.
   *
   * @internal
   */
  static async open(
    source: MirrorSource,
    deps: MirrorDeps,
    { wait = false, signal }: MirrorOptions = {},
  ): Promise<Mirror> {
    const mirror = new Mirror(source, deps)
    const scan = (): Promise<Snapshot> => mirror.#scan(signal)
    const { revision, entries } = await (wait ? retryRead(scan) : scan())
    mirror.#entries = entries
    for (const key of entries.keys()) mirror.#keys.add(key)
    mirror.#appliedRevision = revision
    void detached(() => mirror.#follow())
    return mirror
  }

  /** The store revision that the map reflects. */
  get revision(): number {
    return Math.max(this.#appliedRevision, this.#watch?.revision ?? 0)
  }

  /** True while connected to a node that delivers changes. */
  get connected(): boolean {
    return this.#watch?.connected ?? false
  }

  /** @internal See `waitForRevision`. */
  waitFor(revision: number, options?: CallOptions): Promise<void> {
    return new CompositeCall('waitForRevision', revision, options).run(() => {
      checkRevision(revision)
      const { signal, timeoutMs } = checkOptions(options, WAIT_OPTIONS) ?? {}
      const limits = {
        signal,
        timeoutMs: timeoutMs ?? Math.min(this.#deps.timeoutMs + MIN_SILENCE_MS, MAX_TIMEOUT_MS),
      }
      return withDeadline('updating the mirror', this.#deps.clock, limits, (ended) =>
        this.#waiters.wait(revision, ended),
      )
    })
  }

  /** Stops updating. The map keeps its contents. */
  close(): void {
    this.#isClosed = true
    this.#watch?.close()
    this.#waiters.fail(new AbortedError('the mirror is closed'))
  }

  [Symbol.dispose](): void {
    this.close()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return Promise.resolve(this.close())
  }

  // ---- map methods ----

  get size(): number {
    return this.#entries.size
  }

  get(key: string): Entry | undefined {
    return this.#entries.get(key)
  }

  has(key: string): boolean {
    return this.#entries.has(key)
  }

  forEach(callback: (entry: Entry, key: string, map: ReadonlyMap<string, Entry>) => void): void {
    for (const [key, entry] of this) callback(entry, key, this)
  }

  entries(): ReturnType<Entries['entries']> {
    return this.keys().map((key) => [key, this.#entries.get(key)!])
  }

  keys(): ReturnType<Entries['keys']> {
    return this.#keys.after('')
  }

  values(): ReturnType<Entries['values']> {
    return this.keys().map((key) => this.#entries.get(key)!)
  }

  [Symbol.iterator](): ReturnType<Entries['entries']> {
    return this.entries()
  }

  // ---- updates ----

  async #scan(signal?: AbortSignal): Promise<Snapshot> {
    if (this.#isClosed) throw new AbortedError('the mirror is closed')
    const scan = this.#source.scan(signal)
    const entries = new Map<string, Entry>()
    for await (const entry of scan) entries.set(keyText(entry.key), entry)
    return { revision: scan.revision!, entries }
  }

  async #follow(): Promise<void> {
    while (!this.#isClosed) {
      this.#watch = this.#source.watch(this.#appliedRevision + 1)
      this.#watch.connectionChanged = () => this.#connectionChanged()
      this.#watch.progressed = () => this.#waiters.update()
      try {
        const batch: (readonly Change[])[] = []
        for await (const changes of this.#watch.byRevision()) {
          this.#apply(changes[0]!.revision, changes)
          batch.push(changes)
          if (!this.#watch.hasBacklog) this.#emitBatch(batch.splice(0).flat())
        }
      } catch (error) {
        try {
          // Reload if changes were compacted during a long disconnect, or if the cluster was restored.
          if (!(error instanceof CompactedError || error instanceof RestoredError)) throw error
          const { revision, entries } = await retryRead(() => this.#scan())
          const changes = this.#diff(revision, entries)
          this.#apply(revision, changes)
          this.#emitBatch(changes)
        } catch (failure) {
          if (!(failure instanceof BalsaError)) {
            this.#waiters.fail(new AbortedError('a listener has stopped the mirror', { cause: failure }))
            throw failure
          }
          this.#waiters.fail(failure)
          const wasClosed = this.#isClosed || failure instanceof AbortedError
          this.#isClosed = true
          if (!wasClosed) this.emit('error', failure)
        }
      }
    }
  }

  #connectionChanged(): void {
    const { connected } = this
    if (connected === this.#wasConnected) return
    this.#wasConnected = connected
    this.#waiters.restart()
    // Deferred: a listener may close the mirror, which must not happen while its watch is switching streams.
    queueMicrotask(() => this.#deps.reporter.emit(this, connected ? 'connect' : 'disconnect'))
  }

  get #isActive(): boolean {
    return !this.#isClosed && !this.#deps.isClientClosed()
  }

  /** Applies all the changes first, then emits them. */
  #apply(revision: number, changes: readonly Change[]): void {
    if (!this.#isActive) return
    // An invalid key must not leave half a revision behind.
    const names = changes.map(({ key }) => keyText(key))
    this.#appliedRevision = revision
    for (const [i, name] of names.entries()) this.#set(name, changes[i]!.entry)
    this.#waiters.update()
    for (const change of changes) if (this.#isActive) this.emit('change', change)
  }

  #set(key: string, entry: Entry | undefined): void {
    if (entry !== undefined) {
      if (!this.#entries.has(key)) this.#keys.add(key)
      this.#entries.set(key, entry)
    } else if (this.#entries.delete(key)) this.#keys.delete(key)
  }

  #emitBatch(changes: readonly Change[]): void {
    if (this.#isActive && changes.length > 0) this.emit('batch', changes)
  }

  /** Returns the changes that turn the current map into these entries. */
  #diff(revision: number, latest: ReadonlyMap<string, Entry>): Change[] {
    const changes: Change[] = []
    for (const [name, { key }] of this) if (!latest.has(name)) changes.push(deletionOf(key, revision))
    for (const [name, entry] of latest)
      if (this.#entries.get(name)?.modRevision !== entry.modRevision) changes.push(putOf(entry))
    return changes
  }
}

/**
 * Resolves once a mirror reflects this revision or a later one, even if that changed nothing in its range:
 *
 *     const { revision } = await client.put('config/color', 'green')
 *     await waitForRevision(config, revision)
 *
 * Rejects with ABORTED if the mirror is closed, or with the error that stopped it. The default timeout is the client's
 * plus five seconds, which leaves time to move away from a silent node.
 */
export async function waitForRevision(
  mirror: Mirror,
  revision: number,
  options?: CallOptions,
): Promise<void> {
  // `instanceof` would reject a mirror from another copy of the library, such as that of a test cluster.
  if (typeof mirror?.waitFor !== 'function')
    throw new InvalidArgumentError(
      'waitForRevision: the first argument must be the result of `await client.mirror()`',
    )
  await mirror.waitFor(revision, options)
}

/** Compares by code points, which is the order of the keys' bytes. The operators compare UTF-16 code units. */
function isAtMost(key: string, other: string): boolean {
  let at = 0
  while (at < key.length && key.charCodeAt(at) === other.charCodeAt(at)) at++
  return (key.codePointAt(at) ?? -1) <= (other.codePointAt(at) ?? -1)
}

/**
 * Decodes a key. Throws InvalidArgumentError if it is not valid UTF-8, because two such keys could decode to the same
 * string.
 */
function keyText(key: Uint8Array): string {
  if (isUtf8(key)) return Buffer.from(key.buffer, key.byteOffset, key.length).toString()
  const hex = Buffer.from(key).toString('hex')
  throw new InvalidArgumentError(`the key 0x${hex} is not valid UTF-8; a mirror supports only UTF-8 keys`)
}
