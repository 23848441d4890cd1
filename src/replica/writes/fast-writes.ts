import type { Clock } from '../../common/clock.ts'
import { firstEntry, fastQuorum } from './nilext/recovery.ts'
import { HeldWrites } from './nilext/held-writes.ts'
import { AppendedWrites } from './nilext/appended-writes.ts'
import type { FastWrite } from './nilext/fast-write.ts'
import type { RoleStatus } from '../../raft/boundary.ts'
import type { RaftNode } from '../../raft/node.ts'
import type { IndexedConfiguration } from '../../raft/configuration.ts'
import type { HeldWrites as CoreHeldWrites } from '../../raft/voting/votes.ts'
import { EntryKind, type LogEntry, type LogIndex, type NodeId } from '../../raft/types.ts'
import type { HeldChanges, HeldRecord, Holding } from '../../wire/exchange/fast-writes.ts'
import { rangeOf } from '../../kv/access/permissions.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import type { ReadRequest } from '../../wire/keys/reads.ts'
import type { PendingWrite } from '../pending.ts'
import type { CurrentState } from '../state/current-state.ts'
import { type CallerIdentity, storedFormOf } from '../../kv/access/identity.ts'
import type { ReplicaEvents } from '../events.ts'
import { isAddedStamp } from './stamper.ts'

export interface FastWritesDeps {
  readonly id: NodeId
  readonly state: CurrentState
  readonly events: Pick<ReplicaEvents, 'held'>
  /** The held writes recovered from disk. */
  readonly records: readonly HeldRecord[]
  readonly clock: Clock
  /** A follower returns a write to the leader if the leader has not appended it within this many milliseconds. */
  readonly overdueMs: number
  /** True if this node may accept fast writes. */
  readonly allowed: () => boolean
}

/** Fast write counts since startup. */
export interface FastWriteCounts {
  /** Held for a leader or, on the leader, appended to the log and reported to the client. */
  readonly held: number
  /** Not held, usually because another write to the same key was in progress. These take the normal path. */
  readonly refused: number
  /** Currently held. */
  readonly pending: number
}

/** Receives the terms under which a follower holds a fast write, or undefined if it does not hold it. */
export type HoldListener = (holding: Holding | undefined) => void

interface Waiter {
  readonly done: HoldListener
  readonly holding: Holding
}

/**
 * The fast writes on this node: those it holds as a follower, and those in its log as the leader. The rules are in
 * `src/replica/writes/nilext`. This class connects them to the core, the disk and the clients.
 */
export class FastWrites implements CoreHeldWrites {
  readonly #deps: FastWritesDeps
  readonly #followerWrites: HeldWrites
  readonly #leaderWrites = new AppendedWrites<PendingWrite>()
  #configurations: readonly IndexedConfiguration[] = []
  #status: RoleStatus | undefined
  /** What this node currently reports to the client of each write that it holds. */
  #holding: Holding | undefined
  /** The clients to notify when the next disk write completes, and when the current one does. */
  #nextWaiters: Waiter[] = []
  #currentWaiters: Waiter[] = []
  #heldCount = 0
  #refusedCount = 0

  constructor(deps: FastWritesDeps) {
    this.#deps = deps
    this.#followerWrites = new HeldWrites(deps.records)
  }

  get counts(): FastWriteCounts {
    return {
      held: this.#heldCount,
      refused: this.#refusedCount,
      pending: this.#followerWrites.size + this.#leaderWrites.size,
    }
  }

  // ---- queries from the core ----

  held(): readonly Uint8Array[] {
    return this.#followerWrites.commands()
  }

  newestPromised(): LogIndex {
    return this.#leaderWrites.newest
  }

  readonly firstEntry = firstEntry

  // ---- state changes ----

  statusChanged(status: RoleStatus): void {
    this.#status = status
    this.#holding = undefined
    if (status.role !== 'leader') this.#leaderWrites.clear()
  }

  reconfigured(configurations: readonly IndexedConfiguration[]): void {
    this.#configurations = configurations
    this.#holding = undefined
  }

  applied(entry: LogEntry): void {
    this.#followerWrites.applied(entry)
  }

  /** Call when all entries up to `index` are applied. */
  appliedUpTo(index: LogIndex): void {
    this.#leaderWrites.applied(index)
  }

  // ---- as a follower ----

  /** Holds a write for the leader. `done` is called once the write is on disk, or immediately if it is not held. */
  hold(write: FastWrite, user: CallerIdentity, done: HoldListener): void {
    const isFollower = this.#status?.role === 'follower'
    const holding = isFollower && this.#mayWrite(user, write) ? this.#currentHolding() : undefined
    if (holding !== undefined && this.#followerWrites.take(write, holding.term, this.#deps.clock.now())) {
      this.#nextWaiters.push({ done, holding })
      for (const listener of this.#deps.events.held.listeners) listener(write.data, holding)
    } else {
      this.#refusedCount++
      done(undefined)
    }
  }

  /** True if a client is waiting for the next disk write. */
  get due(): boolean {
    return this.#followerWrites.due
  }

  /** Returns the changes to persist along with the log. The caller must then call `written`. */
  changes(): HeldChanges | undefined {
    this.#currentWaiters = this.#nextWaiters
    this.#nextWaiters = []
    return this.#followerWrites.changes()
  }

  /** Call when the changes are on disk. */
  written(): void {
    const waiters = this.#currentWaiters
    this.#currentWaiters = []
    this.#heldCount += waiters.length
    for (const { done, holding } of waiters) done(holding)
  }

  /**
   * Returns held writes that the leader has not appended in time. They are sent to it with the next heartbeat reply.
   */
  overdue(): readonly Uint8Array[] {
    if (this.#followerWrites.size === 0) return []
    const { clock, overdueMs } = this.#deps
    return this.#followerWrites.overdue(clock.now(), overdueMs)
  }

  // ---- as the leader ----

  /** Call when these writes have been appended to the log, starting at `first`. */
  placed(writes: readonly PendingWrite[], first: LogIndex): void {
    for (let i = 0; i < writes.length; i++) {
      const write = writes[i]!
      if (write.fast !== undefined) this.#leaderWrites.appended(first + i, write.fast, write)
      else if ((write.kind !== EntryKind.Command && !isAddedStamp(write)) || write.changesPermissions)
        this.#leaderWrites.accessChangeAppended(first + i)
    }
  }

  /** Notifies clients whose writes are now persisted in this node's log. */
  notifyHeld(raft: Pick<RaftNode, 'view'>): void {
    if (!this.#leaderWrites.hasUnwritten) return
    const { machine } = this.#deps.state
    const holding = this.#isReadyLeader ? this.#currentHolding() : undefined
    this.#leaderWrites.written(
      raft.view().persistedIndex,
      machine.applied.index,
      ({ fast, request }) =>
        holding !== undefined &&
        machine.isSafeSession(fast!.session, storedFormOf(request?.user)) &&
        this.#mayWrite(request?.user, fast!),
      ({ fast, request }) => {
        this.#heldCount++
        for (const listener of this.#deps.events.held.listeners) listener(fast!.data, holding!)
        request?.held?.(holding!)
      },
    )
  }

  /** Returns the last entry that must be applied before this read is served, or 0 if it need not wait. */
  entryBefore({ keys, range, leases, revision }: ReadRequest): LogIndex {
    if (this.#leaderWrites.size === 0 || revision !== 0) return 0
    // Any write may have attached a key to a lease or detached it.
    if (leases?.keys) return this.#leaderWrites.newestIn('', undefined)
    if (range !== undefined)
      return this.#leaderWrites.newestIn(
        keyString(range.from),
        range.to === undefined ? undefined : keyString(range.to),
      )
    return keys.reduce((newest, key) => Math.max(newest, this.#leaderWrites.newestOf(keyString(key))), 0)
  }

  /** True once this leader has applied its first entry, which recovers the fast writes from earlier terms. */
  get #isReadyLeader(): boolean {
    const { role, term, transferring } = this.#status ?? {}
    return role === 'leader' && !transferring && this.#deps.state.machine.applied.term === term
  }

  /** Undefined if this node may not hold writes. No leader relies on held writes during a membership change. */
  #currentHolding(): Holding | undefined {
    const { id, allowed } = this.#deps
    const { term, role, leader } = this.#status!
    const { index, configuration } = this.#configurations.at(-1)!
    const { voters, outgoing } = configuration
    const isStable = this.#configurations.length === 1 && outgoing.length === 0
    if (leader === undefined || !voters.includes(id) || !isStable || !allowed()) return undefined
    const quorum = role === 'leader' ? fastQuorum(voters.length) : 0
    const rights = this.#deps.state.machine.accessControl.checksum
    if (this.#holding?.rights !== rights) this.#holding = { term, configuration: index, rights, quorum }
    return this.#holding
  }

  #mayWrite(user: CallerIdentity, { keys }: FastWrite): boolean {
    const { machine } = this.#deps.state
    // Whether a write fits its quota depends on its position in the log.
    if (machine.hasQuota(keys)) return false
    const { accessControl } = machine
    if (!accessControl.enabled) return true
    const write = keys.map((key) => rangeOf(Buffer.from(key, 'latin1')))
    return accessControl.refusalOf(user, { read: [], write }) === undefined
  }
}
