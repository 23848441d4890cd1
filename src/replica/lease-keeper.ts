import { rangeOf } from '../kv/rights.ts'
import type { Clock } from '../clock.ts'
import type { HeldLease } from '../kv/types.ts'
import type { RoleStatus } from '../raft/boundary.ts'
import { EntryKind, type Term } from '../raft/types.ts'
import { encodeExpiry } from '../wire/expiry.ts'
import { invalid, type ErrorDetail } from '../wire/error-detail.ts'
import type { KeyRange } from '../wire/range.ts'
import type { LeaseQuery, LeaseStatus } from '../wire/leases.ts'
import { answerTooLarge, readResultSize } from '../wire/reads.ts'
import { KV_LIMITS } from '../kv/limits.ts'
import { isOfToken } from '../wire/token.ts'
import { OWN_SESSION, type PendingRead, type PendingWrite } from './pending.ts'
import type { StateInForce } from './state/state-in-force.ts'
import { isOfSource, readOnly } from '../kv/standby.ts'

/**
 * The interval at which the leader checks all leases, in milliseconds. So a lease can live longer by up to twice this: its time
 * begins when the leader first sees it, and ends when the leader sees that it is over.
 */
export const CHECK_MS = 250

const TOO_MANY_KEYS =
  'there are too many keys to list them: ask for fewer leases at a time, or without their keys'

/** The most leases that one entry ends. */
const MOST_IN_ENTRY = 1000

export interface LeaseParts {
  readonly state: StateInForce
  readonly clock: Clock
  /** The largest answer, in bytes. */
  readonly maxAnswerBytes: number
}

/**
 * Knows when each lease ends, while this node leads. A renewal changes only that, so it needs no entry in the log. An expiry is an
 * entry, which names the leases that are over. Time is that of this node's monotonic clock, so it does not matter how far apart
 * the time stamps of the log are.
 *
 * A lease never ends early, because:
 *
 * - A renewal is answered like a linearizable read: after a majority has confirmed that this node still leads. So every later
 *   leader was elected after the renewal was sent, and a new leader gives each lease its full time again.
 * - While an expiry of a lease is in the log, its renewals wait for the outcome. Expiries of earlier leaders are applied by
 *   then: a leader begins once it has applied an entry of its own term.
 */
export class LeaseKeeper {
  readonly #parts: LeaseParts
  readonly #status: () => RoleStatus
  readonly #notLeader: () => ErrorDetail
  /** The term that `endsAt` of the leases and `#ending` are of. */
  #term: Term = 0
  #checkedAt = -Infinity
  #isStandby = false
  /** The leases whose expiry is in the log, and not applied yet. */
  readonly #ending = new Set<HeldLease>()
  /** Renewals of such leases. */
  #undecided: [PendingRead, LeaseQuery][] = []

  /** @param notLeader the refusal of a request that only the leader can answer */
  constructor(parts: LeaseParts, status: () => RoleStatus, notLeader: () => ErrorDetail) {
    this.#parts = parts
    this.#status = status
    this.#notLeader = notLeader
  }

  /** The entries that end the leases whose time is over. Call it regularly: it throttles itself. */
  due(): readonly PendingWrite[] {
    const { clock, state } = this.#parts
    const now = clock.now()
    if (now - this.#checkedAt < CHECK_MS || !this.#leads()) return []
    const passed = now - this.#checkedAt
    this.#checkedAt = now
    if (state.machine.isBusy) {
      // Renewals have to wait meanwhile, so this time does not count.
      for (const lease of state.machine.leases.all()) if (lease.endsAt > 0) lease.endsAt += passed
      return []
    }
    const over: HeldLease[] = []
    for (const lease of state.machine.leases.all()) {
      if (lease.endsAt === 0 || isOfSource(state.machine.mirroring, lease)) lease.endsAt = now + lease.ttlMs
      else if (lease.endsAt <= now && !this.#ending.has(lease)) over.push(lease)
    }
    const entries: PendingWrite[] = []
    for (let i = 0; i < over.length; i += MOST_IN_ENTRY)
      entries.push(this.#end(over.slice(i, i + MOST_IN_ENTRY)))
    return entries
  }

  /** Answers a question about leases, or a renewal. A majority must have confirmed that this node leads. */
  answer(read: PendingRead, query: LeaseQuery): void {
    const { clock, state, maxAnswerBytes } = this.#parts
    if (!this.#leads()) return read.fail(this.#notLeader())
    const { machine } = state
    const isList = query.leases.length === 0
    const found = isList
      ? [...machine.leases.all()].filter(({ id }) => !isOfToken(id))
      : query.leases.map((lease) => machine.leases.find(lease))
    if (query.renew && found.some((lease) => lease !== undefined && this.#ending.has(lease))) {
      this.#undecided.push([read, query])
      return
    }
    // This is the limit for a single lease. But a request can name many leases, and each of them many times.
    const size = query.keys ? found.reduce((sum, lease) => sum + (lease?.size ?? 0), 0) : 0
    if (size > KV_LIMITS.maxLeaseBytes) return read.fail(invalid(TOO_MANY_KEYS))
    const denied = this.#refusalOf(query, found, read.user)
    if (denied !== undefined) return read.fail(denied)
    if (query.renew && found.some((lease) => isOfSource(machine.mirroring, lease)))
      return read.fail(readOnly())
    const now = clock.now()
    const leases = found.map((lease): LeaseStatus => {
      if (lease === undefined) return { ttlMs: 0, leftMs: 0, keys: [] }
      if (query.renew || lease.endsAt === 0) lease.endsAt = now + lease.ttlMs
      const leftMs = Math.max(0, Math.floor(lease.endsAt - now))
      const { id, ttlMs } = lease
      if (isList) return { id, ttlMs, leftMs, keys: [] }
      return { ttlMs, leftMs, keys: query.keys ? machine.keysOf(lease) : [] }
    })
    const rest = { more: false, count: 0, leases }
    if ((query.keys || isList) && readResultSize(machine.revision, [], rest) > maxAnswerBytes)
      read.fail(invalid(answerTooLarge(maxAnswerBytes)))
    else read.succeed({ revision: machine.revision, entries: [], rest })
  }

  /** The refusal of a question about these leases, or of their renewal; undefined if the user may ask it. */
  #refusalOf(
    { keys, renew, leases, etcdRules }: LeaseQuery,
    found: readonly (HeldLease | undefined)[],
    user: string | undefined,
  ): ErrorDetail | undefined {
    const { machine } = this.#parts.state
    const { rights } = machine
    if (!rights.enabled) return undefined
    const missing = (keysOf: (lease: HeldLease) => readonly Uint8Array[]): KeyRange[] =>
      [...new Set(found)].flatMap((lease) => (lease === undefined ? [] : keysOf(lease).map(rangeOf)))
    const isList = leases.length === 0
    const [toRead, toWrite] = [rights.reachOf(user, 'read'), rights.reachOf(user, 'write')]
    const read = keys || (isList && etcdRules) ? missing((lease) => machine.keysBeyond(lease, toRead)) : []
    const write = renew && etcdRules ? missing((lease) => machine.keysOfOthers(lease, toWrite)) : []
    return rights.refusalOf(user, { read, write })
  }

  /** True if this node leads and knows all that earlier leaders did. When a term begins, every lease gets its full time. */
  #leads(): boolean {
    const { role, term } = this.#status()
    const { machine } = this.#parts.state
    if (role !== 'leader' || machine.applied.term !== term) return false
    if (term !== this.#term) {
      this.#term = term
      this.#checkedAt = this.#parts.clock.now()
      this.#ending.clear()
      for (const lease of machine.leases.all()) lease.endsAt = 0
    }
    const isStandby = machine.mirroring.following !== undefined
    // The same goes for a promotion.
    if (this.#isStandby && !isStandby) for (const promoted of machine.leases.all()) promoted.endsAt = 0
    this.#isStandby = isStandby
    return true
  }

  #end(leases: readonly HeldLease[]): PendingWrite {
    const { applied } = this.#parts.state.machine
    for (const lease of leases) this.#ending.add(lease)
    const request = {
      succeed: () => {
        for (const lease of leases) this.#ending.delete(lease)
        for (const [read, query] of this.#takeUndecided()) this.answer(read, query)
      },
      // The next leader decides.
      fail: () => {
        for (const [read] of this.#takeUndecided()) read.fail(this.#notLeader())
      },
    }
    const data = encodeExpiry({ decidedAt: applied.index, leases: leases.map(({ id }) => id) })
    return { request, kind: EntryKind.Expiry, data, session: OWN_SESSION }
  }

  #takeUndecided(): readonly [PendingRead, LeaseQuery][] {
    const calls = this.#undecided
    this.#undecided = []
    return calls
  }
}
