import { type CallGuard, CANCELED } from '../../requests/call-guard.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import {
  findNeighbors,
  type Claim,
  isTurn,
  type LockMode,
  MAX_PERMITS_BYTES,
  permitsIn,
  type QueuePage,
  type QueueQuery,
} from '../../coordination/lock-queue.ts'
import {
  deleteStep,
  entryIn,
  getStep,
  type Holder,
  isEmpty,
  isUnchanged,
  only,
  putStep,
  wasCreatedAt,
} from '../../coordination/lock-transactions.ts'
import { keyAfter, type KeyRange, prefixEnd, type RangeQuery, WHOLE_RANGE } from '../../wire/keys/range.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import { keyFilterOf } from '../../wire/keys/watch.ts'
import type { Condition, KeyEntry, Step } from '../../wire/types.ts'
import type { BlockingCaller } from './blocking-caller.ts'
import { changesOf } from './changes.ts'
import type { QueueHost } from './host.ts'
import { unpooled } from '../../common/unpooled.ts'

/** The pause before a failed withdrawal is repeated, in milliseconds. */
const WITHDRAWAL_RETRY_MS = 500

/** A caller's position in a queue. */
export interface Waiter extends Holder {
  /** The revision at which this call saw the key. */
  readonly seenAt: number
  /** True if this call created the key, or has reclaimed it from the disconnected call that did. */
  readonly isNew: boolean
  /** True if the caller does not know its lease, and so cannot come back for its place. */
  readonly isAnonymous?: boolean
}

/** The points in which the APIs differ. */
export interface QueueRules {
  /** False for the other keys under the name. */
  readonly isWaiter: (entry: KeyEntry, prefixLength: number) => boolean
  /** Default: a caller waits until it is alone, whatever the others state. */
  readonly permits?: number
  /** Requires `permits`. */
  readonly mode?: LockMode | undefined
  /** By default, a caller notices that its key is gone only when its turn would have come, as in etcd. */
  readonly watchesOwnKey?: boolean
  /** A caller can join only while these hold. */
  readonly conditions?: readonly Condition[]
  /** Steps that run whenever the caller's key is created or withdrawn. */
  readonly reset?: readonly Step[]
}

/** Unless it is the caller's turn, its key is gone. */
export type WaitResult =
  | { readonly type: 'turn'; readonly revision: number }
  | { readonly type: 'lost' | 'busy' }
  | { readonly type: 'mismatch'; readonly permits: number }

/**
 * The queue of a lock or election, for callers that let a node wait for them: keys with a common prefix, each attached
 * to its caller's lease. The oldest is at the head. Client libraries create the same keys themselves.
 *
 * A call may be repeated at another node while its first try is still running, and their writes may be applied in any
 * order. So a key is withdrawn only on a condition which proves that no other try has been granted the lock.
 *
 * A call that fails has that proof if it created the key, and the key is unchanged, because the first try to resume a key
 * rewrites it. Later ones do not. Without the outcome of its join, a call has no proof: an unchanged
 * key may then be that of another try, which holds the lock.
 */
export class KeyQueue {
  readonly range: KeyRange
  readonly #host: QueueHost
  readonly #rules: QueueRules
  readonly #claim: Claim

  constructor(host: QueueHost, name: Uint8Array, rules: QueueRules) {
    const from = unpooled(Buffer.concat([name, Buffer.from('/')]))
    this.range = { from, to: prefixEnd(from) }
    this.#host = host
    this.#rules = rules
    this.#claim = { permits: rules.permits ?? 1, mode: rules.mode }
  }

  /**
   * Joins the back of the queue, or resumes the lease's place in it. Resolves to `taken` if the key is in use for
   * something else, and to `declined` if the rules' conditions do not hold.
   *
   * @param resume maps the value of the lease's existing key to its next one, or to undefined if it is not this caller's
   */
  async join(
    lease: bigint,
    value: Uint8Array,
    caller: Caller,
    resume: (existing: Uint8Array) => Uint8Array | undefined,
  ): Promise<Waiter | 'taken' | 'declined'> {
    const { conditions = [], reset = [] } = this.#rules
    const key = unpooled(Buffer.concat([this.range.from, Buffer.from(lease.toString(16))]))
    const creation = {
      conditions: [isEmpty(only(key)), ...conditions],
      then: [putStep({ key, value, lease }), ...reset],
      otherwise: [getStep(key)],
    }
    for (;;) {
      this.#throwIfCanceled(caller)
      const { succeeded, revision, results } = await this.#host.transact(creation, caller)
      if (succeeded) return { key, lease, token: revision, seenAt: revision, isNew: true }
      const entry = entryIn(results[0])
      if (entry === undefined) return 'declined'
      const next = entry.lease === lease ? resume(entry.value) : undefined
      if (next === undefined) return 'taken'
      const waiter = { key, lease, token: entry.createRevision, seenAt: revision, isNew: false }
      if (Buffer.compare(next, entry.value) === 0) {
        if (entry.version > 1) return waiter
        if (this.#host.gracePeriods.reclaim(waiter.token)) return { ...waiter, isNew: true }
      }
      this.#throwIfCanceled(caller)
      // After this write, the call that created the key can no longer withdraw it.
      const put = putStep({ key, value: next, lease })
      if (await this.#runIf([isUnchanged(key, entry.modRevision)], [put], caller)) return waiter
    }
  }

  /** Waits for the caller's turn. Rejects if it cancels or loses access, or the node stops. The key then remains. */
  async wait(waiter: Waiter, caller: BlockingCaller, noWait = false): Promise<WaitResult> {
    const { watchesOwnKey } = this.#rules
    using guard = caller.guard({ read: [this.range], write: [only(waiter.key)] })
    // The key was just confirmed, so this node usually has it and all earlier ones.
    let found = await this.#neighbors(waiter, caller, true)
    if (found.revision < waiter.seenAt) found = await this.#neighbors(waiter, caller)
    for (; ; found = await this.#neighbors(waiter, caller)) {
      const { ahead, revision } = found
      if (guard.refusal !== undefined) throw this.#host.errorOf(guard.refusal, caller)
      if (!found.own.some(({ key }) => Buffer.compare(key, waiter.key) === 0)) return { type: 'lost' }
      if (isTurn(ahead, this.#claim)) return { type: 'turn', revision }
      const refusal = (await this.#mismatch(ahead, caller)) ?? (noWait ? { type: 'busy' } : undefined)
      if (refusal === undefined) {
        const keys = [...ahead, ...(watchesOwnKey ? [waiter] : [])].map(({ key }) => key)
        await this.#untilOneLeaves(keys, revision, caller, guard)
      } else if (await this.#withdrawBehind(ahead, waiter, caller)) return refusal
    }
  }

  /** Deletes the key that a failed call has created, unless another try resumes it first. */
  async leave(waiter: Waiter, caller: BlockingCaller): Promise<void> {
    if (!waiter.isNew) return
    // The delete must wait for a leader even if the call was canceled.
    const { account, address, authorization, graceMs, peerName, span } = caller
    const withdraw = () =>
      this.#withdrawUnchanged(waiter, { account, address, authorization, peerName, span })
    if (graceMs > 0 && waiter.isAnonymous !== true)
      this.#host.gracePeriods.start(waiter.token, graceMs, () => void withdraw())
    // A stale node would never see the delete applied, and its caller has to move on.
    else if (this.#host.replica.isStale) void withdraw()
    else await withdraw()
  }

  /**
   * A caller who has lost access cannot delete its key, so the node then does it on its own behalf. If that fails too,
   * it keeps trying in the background while the lease lasts, since the key would block the queue for just as long.
   */
  async #withdrawUnchanged(waiter: Waiter, caller: Caller): Promise<void> {
    const { clock, replica } = this.#host
    const { key, lease, token } = waiter
    // A node that halts cancels its calls itself, and their callers repeat them elsewhere.
    if (replica.isStopping) return
    try {
      await this.#withdraw(key, [isUnchanged(key, token)], caller)
    } catch {
      if (caller.isNode !== true) return this.#withdrawUnchanged(waiter, { isNode: true })
      if (replica.machine.leases.find(lease) !== undefined)
        clock.after(WITHDRAWAL_RETRY_MS, () => void this.#withdrawUnchanged(waiter, caller))
    }
  }

  #throwIfCanceled(caller: Caller): void {
    if (caller.cancelled === true) throw this.#host.errorOf(CANCELED, caller)
  }

  /** Leaves only if those ahead are all still there. Otherwise, another try may have been granted the lock. */
  #withdrawBehind(ahead: readonly KeyEntry[], { key, token }: Waiter, caller: Caller): Promise<boolean> {
    const isBlocked = ahead.map((entry) => isUnchanged(entry.key, entry.modRevision))
    return this.#withdraw(key, [wasCreatedAt(key, token), ...isBlocked], caller)
  }

  #withdraw(key: Uint8Array, conditions: readonly Condition[], caller: Caller): Promise<boolean> {
    return this.#runIf(conditions, [deleteStep(key), ...(this.#rules.reset ?? [])], caller)
  }

  async #runIf(conditions: readonly Condition[], then: readonly Step[], caller: Caller): Promise<boolean> {
    return (await this.#host.transact({ conditions, then, otherwise: [] }, caller)).succeeded
  }

  /** The first in line decides the number of permits, so that one mistaken caller does not fail those behind it. */
  async #mismatch(ahead: readonly KeyEntry[], caller: Caller): Promise<WaitResult | undefined> {
    const { permits } = this.#rules
    if (permits === undefined || ahead.every(({ value }) => permitsIn(value) === permits)) return undefined
    const query = { minCreateRevision: 0, maxCreateRevision: ahead[0]!.createRevision, limit: 0 }
    const { entries } = await this.#read(query, caller, false)
    const [first] = entries.filter(this.#isWaiter).sort((a, b) => a.createRevision - b.createRevision)
    const stated = first === undefined ? permits : permitsIn(first.value)
    return stated === permits ? undefined : { type: 'mismatch', permits: stated }
  }

  /** Also resolves if changes were compacted before they were delivered. */
  async #untilOneLeaves(
    keys: readonly Uint8Array[],
    seenAt: number,
    caller: Caller,
    guard: CallGuard,
  ): Promise<void> {
    const names = new Set(keys.map((key) => keyString(key)))
    const ranges = keys.length > 2 ? [{ ...this.range, keyFilter: keyFilterOf(keys) }] : keys.map(only)
    try {
      for await (const { entry } of changesOf(this.#host, ranges, seenAt + 1, caller, guard))
        if (names.has(keyString(entry.key)) && !this.#isWaiter(entry)) return
    } catch (error) {
      if (error !== this.#host.errors.compacted) throw error
    }
  }

  readonly #isWaiter = (entry: KeyEntry): boolean => this.#rules.isWaiter(entry, this.range.from.length)

  #neighbors({ token }: Waiter, caller: Caller, isLocal = false): ReturnType<typeof findNeighbors<KeyEntry>> {
    const read = (query: QueueQuery): Promise<QueuePage<KeyEntry>> => this.#read(query, caller, isLocal)
    return findNeighbors(token, read, this.#isWaiter, this.#claim)
  }

  async #read(query: QueueQuery, caller: Caller, isLocal: boolean): Promise<QueuePage<KeyEntry>> {
    const consistency = isLocal ? 'stale' : 'linearizable'
    const keysOnly = this.#rules.permits === undefined
    let range: RangeQuery = { ...WHOLE_RANGE, ...this.range, ...query, keysOnly }
    const entries: KeyEntry[] = []
    for (let revision = 0; ;) {
      const page = await this.#host.read({ keys: [], range, consistency, revision }, caller)
      revision = page.revision
      for (const entry of page.entries) entries.push(withoutBulk(entry!))
      if (page.rest?.more !== true || entries.length >= (query.limit || Infinity))
        return { entries, revision }
      range = { ...range, from: keyAfter(entries.at(-1)!.key) }
    }
  }
}

/** Copies only what a waiter needs, so that it does not keep a page of large values in memory. */
function withoutBulk(entry: KeyEntry): KeyEntry {
  const value = Uint8Array.from(entry.value.subarray(0, MAX_PERMITS_BYTES))
  return { ...entry, key: Uint8Array.from(entry.key), value }
}
