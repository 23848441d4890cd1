import type { Clock, Timer } from '../common/clock.ts'
import { DEFAULT_BACKLOG_BYTES, type NodeBacklog } from './backlog.ts'

/** In bytes. Only a simulation changes them. */
const SIZES = Object.freeze({ smallBytes: 128 * 1024, workingBytes: 1024 * 1024 })

/** The multiple of its budget that a low-memory node can spare for one response, on top of a full index. */
const MAX_OVERDRAFT = 3

/** More would not be faster, and would let one client take the whole budget. */
const MAX_PER_CONNECTION = 4

/** Once this many responses are waiting in total, each connection may queue only a few. */
const MAX_WAITING = 4096
const WAITING_ALLOWANCE = 16

/** A client has stalled if it takes this many milliseconds to read one slice of its response. */
export const STALL_MS = 10_000

/** A response that uses the budget. */
export interface BudgetUser {
  readonly connection: unknown
  /** The response waits while its connection already has this many admitted. Default: 4. */
  readonly maxPerConnection?: number
  /** Called if its client has stalled while others are waiting. The response must end and call `release`. */
  evict(): void
}

/** An HTTP response that is complete in memory. */
export interface HeldResponse {
  destroy(): void
  once(event: 'close', listener: () => void): unknown
}

interface Account {
  active: number
  readonly waiting: Map<BudgetUser, () => void>
}

/**
 * The memory budget for a node's large responses. Half of it is for admitting responses, which can then be produced
 * page by page regardless of size. The other half is for any further data that they hold. One response at a time may
 * exceed the budget, so that responses that need all of their data in memory cannot deadlock.
 */
export class ResponseBudget {
  /** The most that one response can hold without endangering the node, in bytes. Infinity if memory is plentiful. */
  readonly maxResponseBytes: number
  /** A response up to this size needs no slot in the budget, and is sent in one write. */
  readonly smallBytes: number
  /** The minimum memory needed to produce a large response: one page being read and one being sent. */
  readonly workingBytes: number
  readonly #clock: Clock
  readonly #backlog: NodeBacklog
  readonly #maxActive: number
  readonly #maxReserved: number
  /** By connection, in round-robin order. */
  readonly #accounts = new Map<unknown, Account>()
  /** The admitted responses, and the bytes that each has reserved. */
  readonly #active = new Map<BudgetUser, number>()
  readonly #growing = new Map<BudgetUser, { readonly bytes: number; readonly resume: () => void }>()
  readonly #stalled = new Set<BudgetUser>()
  #overdrawn: BudgetUser | undefined
  #reserved = 0
  #waiting = 0

  /** @param backlog supplies the budget's size, and the unsent responses of all APIs, which count against it */
  constructor(clock: Clock, backlog: NodeBacklog, { smallBytes, workingBytes } = SIZES) {
    this.smallBytes = smallBytes
    this.workingBytes = workingBytes
    this.#clock = clock
    this.#backlog = backlog
    this.maxResponseBytes = backlog.limit < DEFAULT_BACKLOG_BYTES ? MAX_OVERDRAFT * backlog.limit : Infinity
    this.#maxReserved = backlog.limit / 2
    this.#maxActive = Math.max(1, Math.floor(this.#maxReserved / workingBytes))
  }

  /** The memory that is set aside for the admitted responses. */
  get bytes(): number {
    return this.#reserved + this.#active.size * this.workingBytes
  }

  /** True if even a response with a single large value must be admitted. That is not worth its cost otherwise. */
  get isTight(): boolean {
    return this.#backlog.bytes > this.#maxReserved
  }

  /** True if so much is unread that a stalled response must be dropped, and not only stop counting as admitted. */
  get isExceeded(): boolean {
    return this.#backlog.bytes > 2 * this.#backlog.limit
  }

  /** Counts a complete HTTP response until it closes, since HTTP/1.1 has no backlog. See `NodeBacklog.hold`. */
  hold(response: HeldResponse, bytes: number): void {
    const release = this.#backlog.hold(bytes, () => response.destroy())
    if (release === undefined) return
    this.#backlog.bytes += bytes
    response.once('close', () => {
      this.#backlog.bytes -= bytes
      release()
    })
  }

  /** Admits a response if it does not have to wait. */
  tryAdmit(user: BudgetUser): boolean {
    if (this.#active.has(user)) return true
    const active = this.#accounts.get(user.connection)?.active ?? 0
    const { maxPerConnection = MAX_PER_CONNECTION } = user
    if (this.#active.size >= this.#maxActive || active >= maxPerConnection) return false
    this.#accountOf(user).active++
    this.#active.set(user, 0)
    return true
  }

  /** Queues a response that `tryAdmit` has refused. Returns false if too many are waiting. */
  enqueue(user: BudgetUser, admitted: () => void): boolean {
    const queued = this.#accounts.get(user.connection)?.waiting.size ?? 0
    if (this.#waiting >= MAX_WAITING && queued >= WAITING_ALLOWANCE) return false
    this.#accountOf(user).waiting.set(user, admitted)
    this.#waiting++
    this.#evictStalled()
    return true
  }

  /** Reserves memory for an admitted response if there is room. */
  tryReserve(user: BudgetUser, bytes: number): boolean {
    const reserved = this.#reserved + bytes
    const total = reserved + this.#active.size * this.workingBytes + this.#backlog.bytes
    if (reserved > this.#maxReserved || total > this.#backlog.limit) return false
    this.#reserve(user, bytes)
    return true
  }

  /**
   * Reserves memory that an admitted response requires. Calls `resume` once it is available, possibly synchronously.
   */
  grow(user: BudgetUser, bytes: number, resume: () => void): void {
    if (this.#tryGrow(user, bytes)) return resume()
    this.#growing.set(user, { bytes, resume })
    this.#evictStalled()
  }

  /** Marks the response as waiting for its client, until the returned timer is canceled. */
  awaitClient(user: BudgetUser): Timer {
    const timer = this.#clock.after(STALL_MS, () => {
      if (this.#active.has(user)) this.#stalled.add(user)
      this.#evictStalled()
    })
    return {
      cancel: () => {
        timer.cancel()
        this.#stalled.delete(user)
      },
    }
  }

  /** Releases everything that a response holds, or removes it from the queue. */
  release(user: BudgetUser): void {
    const account = this.#accounts.get(user.connection)
    if (account === undefined) return
    const reserved = this.#active.get(user)
    if (account.waiting.delete(user)) this.#waiting--
    if (reserved !== undefined) {
      account.active--
      this.#active.delete(user)
      this.#growing.delete(user)
      this.#stalled.delete(user)
      if (this.#overdrawn === user) this.#overdrawn = undefined
      this.#reserved -= reserved
    }
    this.#accounts.delete(user.connection)
    // Move the connection to the back of the queue.
    if (account.active + account.waiting.size > 0) this.#accounts.set(user.connection, account)
    if (reserved !== undefined) this.#resumeWaiting()
  }

  #resumeWaiting(): void {
    for (const [user, { bytes, resume }] of this.#growing) {
      if (!this.#tryGrow(user, bytes)) continue
      this.#growing.delete(user)
      resume()
    }
    for (const [connection, account] of this.#accounts) {
      const [next] = account.waiting
      if (next === undefined || !this.tryAdmit(next[0])) continue
      account.waiting.delete(next[0])
      this.#waiting--
      this.#accounts.delete(connection)
      this.#accounts.set(connection, account)
      return next[1]()
    }
  }

  #evictStalled(): void {
    for (const user of this.#stalled) {
      const blocksOwn = this.#accounts.get(user.connection)!.waiting.size > 0
      const blocksOthers =
        this.#growing.size > 0 || (this.#waiting > 0 && this.#active.size >= this.#maxActive)
      if (blocksOwn || blocksOthers) user.evict()
    }
  }

  #tryGrow(user: BudgetUser, bytes: number): boolean {
    if (this.tryReserve(user, bytes)) return true
    if ((this.#overdrawn ??= user) !== user) return false
    this.#reserve(user, bytes)
    return true
  }

  #reserve(user: BudgetUser, bytes: number): void {
    this.#active.set(user, this.#active.get(user)! + bytes)
    this.#reserved += bytes
  }

  #accountOf({ connection }: BudgetUser): Account {
    let account = this.#accounts.get(connection)
    if (account === undefined) this.#accounts.set(connection, (account = { active: 0, waiting: new Map() }))
    return account
  }
}
