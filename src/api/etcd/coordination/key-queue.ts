import type { CallGuard, CallGuards } from '../../../requests/call-guard.ts'
import type { Condition, Step, KeyEntry } from '../../../wire/types.ts'
import { stepResultsOf } from '../../../wire/transaction.ts'
import { findNeighbors, type QueuePage, type QueueQuery } from '../../../wire/lock-queue.ts'
import { NO_BYTES } from '../../../wire/protobuf.ts'
import { keyAfter, prefixEnd, WHOLE_RANGE, type KeyRange } from '../../../wire/range.ts'
import { DEFAULT_MAX_RESPONSE_BYTES } from '../../../wire/unary/writes.ts'
import { status } from '../../../rpc/status.ts'
import { EtcdError, errors } from '../errors.ts'
import { readEntireRange } from '../kv/range.ts'
import { newLeaseId } from '../lease.ts'
import type { RangeRequest } from '../messages.ts'
import type { EtcdNode } from '../node.ts'
import type { Caller } from '../../../rpc/message-stream.ts'
import type { EventFormat } from '../../../watch/events.ts'
import type { WatchSink } from '../../../watch/watches.ts'
import type { WatchEvent } from '../../../wire/watch.ts'
import type { RequiredPermissions } from '../../../kv/access/permissions.ts'
import { whenAllowed } from '../store.ts'

/** TTL of the lease granted to a client that supplies none, in milliseconds. The client must keep it alive. */
const DEFAULT_LEASE_TTL_MS = 60_000

/** Sorts by create revision, ascending. */
const OLDEST_FIRST = Object.freeze({ sort_order: 1, sort_target: 2 })

/** Selects all keys in a range, without their values. */
const ALL_KEYS: Omit<RangeRequest, 'key' | 'range_end'> = Object.freeze({
  sort_order: 0,
  sort_target: 0,
  limit: '0',
  revision: '0',
  serializable: false,
  keys_only: true,
  count_only: false,
  min_mod_revision: '0',
  max_mod_revision: '0',
  min_create_revision: '0',
  max_create_revision: '0',
})

const NAME_TAKEN = new EtcdError(
  status.FAILED_PRECONDITION,
  'the key for this lock and lease already exists but is not attached to the lease: use another lease',
)

/** A client's position in a queue. */
export interface Waiter {
  readonly key: Uint8Array
  /** The revision that created the key. */
  readonly revision: number
  readonly lease: bigint
  /** The key's existing value, or undefined if the key was just created. */
  readonly value?: Uint8Array | undefined
}

/** A caller whose request may block for a long time. */
export class BlockingCaller implements Caller {
  readonly peerName: string | undefined
  readonly authorization: string | undefined
  readonly address: string | undefined
  readonly account: Caller['account']
  readonly span: Caller['span']
  readonly needsLeader: boolean
  cancelled: boolean
  readonly #guards: CallGuards
  #guard: CallGuard | undefined

  constructor(caller: Caller, guards: CallGuards) {
    this.peerName = caller.peerName
    this.authorization = caller.authorization
    this.address = caller.address
    this.account = caller.account
    this.span = caller.span
    this.needsLeader = caller.needsLeader === true
    this.cancelled = caller.cancelled === true
    this.#guards = guards
    caller.onCancel?.(() => {
      this.cancelled = true
      this.#guard?.cancel()
    })
  }

  /** Opens the guard for the call's next wait. It also refuses if the caller cancels. */
  guard(needs: RequiredPermissions): CallGuard {
    this.#guard = this.#guards.open(this, 'strict', needs)
    if (this.cancelled) this.#guard.cancel()
    return this.#guard
  }
}

/**
 * The queue behind an etcd lock or election: keys with a common prefix, each attached to its client's lease. The
 * oldest key is at the head. Clients that do not use these services create the same keys themselves, so both kinds
 * can share a queue.
 *
 * Such clients also wait for keys under the prefix that are not waiters, which this class ignores. That is safe:
 * everyone waits for earlier waiters, so two clients can never be at the head at the same time.
 */
export class KeyQueue {
  readonly #node: EtcdNode
  readonly #range: KeyRange
  readonly #prefix: string

  /** @param name the name of the lock or election */
  constructor(node: EtcdNode, name: Uint8Array) {
    this.#node = node
    this.#prefix = `${Buffer.from(name).toString('latin1')}/`
    const from = Buffer.from(this.#prefix, 'latin1')
    this.#range = { from, to: prefixEnd(from) }
  }

  /**
   * Joins the end of the queue, unless the lease is already in it. Throws EtcdError if the key is used for other
   * data.
   *
   * @param lease 0n to grant a new lease
   */
  async join(lease: bigint, value: Uint8Array, caller: Caller): Promise<Waiter> {
    const leaseId = lease === 0n ? await this.#grant(caller) : lease
    const key = Buffer.from(this.#prefix + leaseId.toString(16), 'latin1')
    const put: Step = { type: 'put', key, value, lease: leaseId, previous: false }
    const getExisting: Step = { type: 'range', ...WHOLE_RANGE, ...rangeOf(key) }
    const outcome = await this.#transact(createRevisionIs(key, 0), [put], [getExisting], caller)
    const [result] = stepResultsOf(outcome.results)
    const [entry] = result?.type === 'range' ? result.entries : []
    if (entry !== undefined && !isWaiter(entry)) throw NAME_TAKEN
    return { key, revision: entry?.createRevision ?? outcome.revision, lease: leaseId, value: entry?.value }
  }

  /**
   * Resolves when the waiter reaches the head: to the store revision, or to undefined if its lease ended in the
   * meantime. If the caller cancels or loses access, or the node stops, rejects and leaves the queue.
   */
  async wait(waiter: Waiter, caller: BlockingCaller): Promise<number | undefined> {
    const { revision, key, value } = waiter
    using guard = caller.guard({ read: [this.#range], write: [rangeOf(key)] })
    try {
      // The key was just confirmed, so this node has it and all earlier ones, unless the leader runs an older
      // release.
      let found = await this.#neighbors(revision, caller, true)
      if (found.revision < revision) found = await this.#neighbors(revision, caller)
      for (; ; found = await this.#neighbors(revision, caller)) {
        const { own, ahead, revision: seen } = found
        const [before] = ahead
        if (before === undefined)
          return own.some((each) => Buffer.compare(each.key, key) === 0) ? seen : undefined
        for await (const { entry } of changesOf(this.#node, rangeOf(before.key), seen + 1, caller, guard))
          if (!isWaiter(entry)) break
      }
    } catch (error) {
      // Keep a key that existed before this call: it may be a lock that the caller holds.
      const isUndone = value !== undefined || (await this.#leave(waiter, caller))
      throw error === errors.stopped && isUndone ? errors.withdrawn : error
    }
  }

  /**
   * Returns the entry at the head, and the store revision.
   *
   * @param previous the create revision of an earlier head, which avoids reading the whole queue
   */
  async head(caller: Caller, previous?: number): Promise<{ entry: KeyEntry | undefined; revision: number }> {
    let found = await this.#oldest(caller, previous)
    if (!found.entries.every(isWaiter)) found = await this.#read(caller, OLDEST_FIRST)
    const { entries, revision } = found
    const first = entries.find(isWaiter)
    if (first === undefined) return { entry: undefined, revision }
    const query = { keys: [first.key], consistency: 'linearizable', revision } as const
    const [entry] = (await this.#node.store.read(query, caller)).entries
    return { entry, revision }
  }

  /** Streams all changes to the queue, starting at a revision. */
  async *changes(revision: number, caller: BlockingCaller): AsyncGenerator<WatchEvent> {
    using guard = caller.guard({ read: [this.#range], write: [] })
    yield* changesOf(this.#node, this.#range, revision, caller, guard)
  }

  /** Runs a step if the waiter's key still exists. Resolves to whether it ran, and the revision. */
  async change(
    waiter: Waiter,
    step: Step,
    caller: Caller,
  ): Promise<{ succeeded: boolean; revision: number }> {
    return this.#transact(createRevisionIs(waiter.key, waiter.revision), [step], [], caller)
  }

  /** Reads the oldest key, if any. With `previous`, searches progressively wider revision ranges after it. */
  async #oldest(caller: Caller, previous: number | undefined): Promise<QueuePage<KeyEntry>> {
    for (let span = 8; ; span *= 8) {
      const max = previous === undefined ? 0 : previous + span
      const found = await this.#read(caller, {
        ...OLDEST_FIRST,
        limit: '1',
        max_create_revision: String(max),
      })
      if (max === 0 || max >= found.revision || found.entries.length > 0) return found
    }
  }

  /** @param serializable true to read this node's local state */
  #neighbors(token: number, caller: Caller, serializable = false) {
    const read = ({ minCreateRevision, maxCreateRevision, limit }: QueueQuery) =>
      this.#read(caller, {
        serializable,
        limit: String(limit),
        min_create_revision: String(minCreateRevision),
        max_create_revision: String(maxCreateRevision),
      })
    return findNeighbors(token, read, isWaiter)
  }

  #read(caller: Caller, query: Partial<RangeRequest>): Promise<QueuePage<KeyEntry>> {
    const { from: key, to = NO_BYTES } = this.#range
    return readEntireRange(this.#node, { ...ALL_KEYS, ...query, key, range_end: to }, caller)
  }

  #transact(condition: Condition, then: readonly Step[], otherwise: readonly Step[], caller: Caller) {
    const transaction = {
      conditions: [condition],
      then,
      otherwise,
      maxAnswerBytes: DEFAULT_MAX_RESPONSE_BYTES,
    }
    return this.#node.store.write({ type: 'transaction', ...transaction }, caller)
  }

  async #grant(caller: Caller): Promise<bigint> {
    const operation = { type: 'grantLease', lease: newLeaseId(), ttlMs: DEFAULT_LEASE_TTL_MS } as const
    return (await this.#node.store.write(operation, caller)).lease!
  }

  /**
   * Deletes the key that a failed call has created. A caller who has lost access cannot, so the node then does it on
   * its own behalf. If that fails too, the key expires with its lease.
   *
   * @returns false if a delete may still be applied, and so remove the key of a repeated call
   */
  async #leave(waiter: Waiter, caller: Caller): Promise<boolean> {
    const { key } = waiter
    // The delete must wait for a leader even if the call was canceled.
    const { account, address, authorization, peerName, span } = caller
    try {
      await this.#node.store.write({ type: 'delete', key }, { account, address, authorization, peerName, span })
      return true
    } catch {
      const deletion: Step = { type: 'delete', ...rangeOf(key), previous: false }
      await this.change(waiter, deletion, { isNode: true }).catch(() => undefined)
      return false
    }
  }
}

/**
 * True for a key named after its lease, in hexadecimal or (as npm's etcd3 does) in decimal. This includes waiters in
 * nested queues, such as `a/b/1f` for the queue `a`, because etcd waits for those too.
 */
export function isWaiter({ key, lease }: KeyEntry): boolean {
  const name = Buffer.from(key).toString('latin1')
  const suffix = name.slice(name.lastIndexOf('/') + 1)
  return lease !== 0n && (suffix === lease.toString(16) || suffix === String(lease))
}

function rangeOf(key: Uint8Array): KeyRange {
  return { from: key, to: keyAfter(key) }
}

/** @param revision 0 to require that the key does not exist */
function createRevisionIs(key: Uint8Array, revision: number): Condition {
  return { ...rangeOf(key), subject: 'createRevision', comparison: 'equal', with: revision }
}

/** Unencoded events, or undefined if the watch has failed. */
type Changes = readonly WatchEvent[] | undefined

const RAW_EVENTS: EventFormat<Changes> = Object.freeze({
  name: 'changes',
  createBuilder() {
    const events: WatchEvent[] = []
    let size = 0
    return {
      add({ entry }: WatchEvent) {
        const [key, value] = [Uint8Array.from(entry.key), Uint8Array.from(entry.value)]
        events.push({ entry: { ...entry, key, value }, previous: undefined })
        return (size += key.length + value.length)
      },
      finish: () => events,
    }
  },
  errorMessage: () => undefined,
})

/**
 * Yields all changes to a key range, starting at a revision, until the consumer stops. Throws EtcdError if the node
 * stops, the changes have been compacted, or the guard refuses.
 */
async function* changesOf(
  { replica, store }: EtcdNode,
  range: KeyRange,
  revision: number,
  caller: Caller,
  guard: CallGuard,
): AsyncGenerator<WatchEvent> {
  let events: WatchEvent[] = []
  let failure: Error | undefined
  let wake = (): void => {}
  const fail = (error: Error): void => {
    failure ??= error
    wake()
  }
  const sink: WatchSink<Changes> = {
    guard,
    // Backpressure: until these events are consumed, later ones stay in the store.
    get congested() {
      return events.length > 0
    },
    send(batch) {
      if (batch === undefined) return fail(errors.compacted)
      for (const event of batch) events.push(event)
      wake()
    },
    end: () => fail(errors.stopped),
  }
  const watch = replica.watches.open({ ...range, revision, previous: false }, sink, RAW_EVENTS)
  guard.onDecision = () => {
    // Waiting counts as a use, so that a renewable token lasts as long as the call.
    if (guard.refusal === undefined) store.touchToken(caller)
    watch.recheck()
  }
  try {
    for (;;) {
      const next = events
      events = []
      watch.drained()
      for (const event of next) {
        await whenAllowed(guard, caller)
        yield event
      }
      // A refusal also fails the watch, so it comes first.
      await whenAllowed(guard, caller)
      if (failure !== undefined) throw failure
      if (events.length === 0) await new Promise<void>((resolve) => (wake = resolve))
    }
  } finally {
    watch.close()
  }
}
