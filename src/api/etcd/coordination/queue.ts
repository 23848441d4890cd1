import type { Step, KeyEntry } from '../../../wire/types.ts'
import { stepResultsOf } from '../../../wire/keys/transaction.ts'
import type { QueuePage } from '../../../coordination/lock-queue.ts'
import { NO_BYTES } from '../../../wire/encoding/protobuf.ts'
import { type Holder, wasCreatedAt } from '../../../coordination/lock-transactions.ts'
import { status } from '../../../rpc/status.ts'
import { EtcdError, errorOf, errors } from '../errors.ts'
import { readEntireRange } from '../kv/range.ts'
import { newLeaseId } from '../lease.ts'
import type { RangeRequest } from '../messages.ts'
import type { EtcdNode } from '../node.ts'
import type { Caller } from '../../../rpc/message-stream.ts'
import type { WatchEvent } from '../../../wire/keys/watch.ts'
import type { BlockingCaller } from '../../queue/blocking-caller.ts'
import { changesOf } from '../../queue/changes.ts'
import type { QueueHost } from '../../queue/host.ts'
import { KeyQueue, type Waiter } from '../../queue/key-queue.ts'
import { hasCredentials } from '../store.ts'
import { DEFAULT_MAX_RESPONSE_BYTES } from '../../../wire/commands/transaction.ts'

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

/**
 * The queue of a lock or election, with etcd's rules and errors.
 *
 * Clients that do not use these services also wait for keys under the prefix that are not waiters, which this class
 * ignores. That is safe: everyone waits for earlier waiters, so two clients can never be at the head at the same time.
 */
export class EtcdQueue {
  readonly #node: EtcdNode
  readonly #host: QueueHost
  readonly #queue: KeyQueue

  /** @param name the name of the lock or election */
  constructor(node: EtcdNode, name: Uint8Array) {
    this.#node = node
    this.#host = hostOf(node)
    this.#queue = new KeyQueue(this.#host, name, { isWaiter })
  }

  /**
   * Joins the end of the queue, unless the lease is already in it. Throws EtcdError if the key is used for other
   * data.
   *
   * @param lease 0n to grant a new lease
   * @param value replaces that of an earlier call. A lock has none
   */
  async join(lease: bigint, caller: Caller, value?: Uint8Array): Promise<Waiter> {
    const leaseId = lease === 0n ? await this.#grant(caller) : lease
    const waiter = await this.#queue.join(leaseId, value ?? NO_BYTES, caller, (existing) => value ?? existing)
    if (typeof waiter === 'string') throw NAME_TAKEN
    return { ...waiter, isAnonymous: lease === 0n }
  }

  /**
   * Resolves when the waiter reaches the head: to the store revision, or to undefined if its lease ended in the
   * meantime. If the caller cancels or loses access, or the node stops, rejects and leaves the queue.
   */
  async wait(waiter: Waiter, caller: BlockingCaller): Promise<number | undefined> {
    try {
      const result = await this.#queue.wait(waiter, caller)
      return result.type === 'turn' ? result.revision : undefined
    } catch (error) {
      await this.#queue.leave(waiter, caller)
      throw error === errors.stopped ? errors.withdrawn : error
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
    using guard = caller.guard({ read: [this.#queue.range], write: [] })
    yield* changesOf(this.#host, [this.#queue.range], revision, caller, guard)
  }

  /** Runs a step if the waiter's key still exists. Resolves to whether it ran, and the revision. */
  async change(
    { key, token }: Holder,
    step: Step,
    caller: Caller,
  ): Promise<{ succeeded: boolean; revision: number }> {
    return this.#host.transact(
      { conditions: [wasCreatedAt(key, token)], then: [step], otherwise: [] },
      caller,
    )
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

  #read(caller: Caller, query: Partial<RangeRequest>): Promise<QueuePage<KeyEntry>> {
    const { from: key, to = NO_BYTES } = this.#queue.range
    return readEntireRange(this.#node, { ...ALL_KEYS, ...query, key, range_end: to }, caller)
  }

  async #grant(caller: Caller): Promise<bigint> {
    const operation = { type: 'grantLease', lease: newLeaseId(), ttlMs: DEFAULT_LEASE_TTL_MS } as const
    return (await this.#node.store.write(operation, caller)).lease!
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

function hostOf({ clock, gracePeriods, replica, store }: EtcdNode): QueueHost {
  return {
    replica,
    clock,
    gracePeriods,
    errors,
    errorOf: (refusal, caller) => errorOf(refusal, hasCredentials(caller)),
    read: (request, caller) => store.read(request, caller),
    async transact(transaction, caller) {
      const maxAnswerBytes = DEFAULT_MAX_RESPONSE_BYTES
      const result = await store.write({ type: 'transaction', ...transaction, maxAnswerBytes }, caller)
      return { ...result, results: stepResultsOf(result.results) }
    },
    touchToken: (caller) => store.touchToken(caller),
  }
}
