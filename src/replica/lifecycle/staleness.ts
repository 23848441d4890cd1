import type { Stopwatch } from '../../common/clock.ts'
import type { Finding } from '../../health/findings.ts'
import type { LogIndex } from '../../raft/types.ts'
import { toleranceOf } from './recent-wait.ts'

/** Logged when a node becomes stale. The overload campaign looks for it, to find false alarms. */
export const STALE_MESSAGE = 'this node is stale, and sends its clients to other nodes'

/** A node is stale once it has not been current for this many election timeouts, which an election does not take. */
const STALE_TIMEOUTS = 3

/** With a shorter election timeout, a busy disk or CPU would be taken for a hung one. In milliseconds. */
const MIN_TIMEOUT_MS = 1000

/** A read hangs after this many election timeouts. It may take many seeks, and no other node does the same work. */
const HUNG_READ_TIMEOUTS = 6

/** An outage of a minute and the election after it fit into this many milliseconds. */
const MAX_OUTAGE_MS = 68_000

/** A node that falls behind again this soon after it has caught up must then keep up for a while. In milliseconds. */
const RELAPSE_MS = 60_000
const RECOVERY_MS = 15_000

const STORES = ['log', 'state'] as const
type Store = (typeof STORES)[number]

/**
 * In every state but the first, a node is stale.
 *
 * - `current`: it has a leader and applies what that leader commits, or has failed to for only a moment.
 * - `leaderless`: it is cut off, or the majority is gone. It cannot tell which.
 * - `isolated`: it has been leaderless for longer than a client would wait for an outage to end.
 * - `stalled`: its disk hangs.
 * - `behind`: it gets or applies entries much later than the leader.
 * - `recovering`: it has caught up, but that did not last the previous time. It serves the clients that stay.
 */
export type StalenessState = 'current' | 'leaderless' | 'isolated' | 'stalled' | 'behind' | 'recovering'

export interface DiskActivity {
  readonly logWrites: Pick<Stopwatch, 'runningMs'>
  /** How long applying has waited for a write to the state store that makes no progress, in milliseconds. */
  readonly stateBlockedMs: () => number
  /** See `Driver.readingMs`. */
  readonly readingMs: (store: Store) => number
}

/** A node's progress, compared with the leader's. */
export interface ProgressSample {
  readonly now: number
  readonly leader: 'none' | 'self' | 'other'
  readonly isCaughtUp: boolean
  /** True if another node leads, and is no better off. Clients would gain nothing by moving. */
  readonly isLeaderBehind: boolean
  /** See `RecentWait`. */
  readonly leaderWaitMs: number
  readonly commit: LogIndex
  /** The last entry that this node could apply. */
  readonly applicable: LogIndex
  readonly applied: LogIndex
}

/**
 * Decides whether a node must send its clients to other nodes.
 *
 * Load and long entries slow all nodes alike, so only a comparison counts: with the majority that has stored an entry,
 * or with the leader. Equal nodes stall at different moments, so the comparison is with the leader's recent waits.
 */
export class Staleness {
  state: StalenessState = 'current'
  /** Set if the cause is the node's own disk. */
  stall: Finding<'stalled'> | undefined
  readonly #disk: DiskActivity
  readonly #timeoutMs: number
  readonly #limitMs: number
  #last: ProgressSample | undefined
  #leaderlessMs = 0
  /** How long this node has lagged behind a leader. An election does not reset this time, but an outage does. */
  #behindMs = 0
  #logStuckMs = 0
  readonly #readingMs = { log: 0, state: 0 }
  /** When it was last stalled or behind, how long it must keep up after that, and whether it has. */
  readonly #setback = { at: -Infinity, recoveryMs: 0, isOver: true }

  constructor(electionMs: number, disk: DiskActivity) {
    this.#disk = disk
    this.#timeoutMs = Math.max(MIN_TIMEOUT_MS, electionMs)
    this.#limitMs = STALE_TIMEOUTS * this.#timeoutMs
  }

  get isStale(): boolean {
    return this.state !== 'current'
  }

  /** True well before the node is stale, so that nodes on one slow disk can tell that they are all affected. */
  get isDiskSlow(): boolean {
    const { log, state } = this.#readingMs
    return this.#disk.stateBlockedMs() >= this.#timeoutMs || Math.max(log, state) >= this.#limitMs
  }

  /** True if the node is stale, or will be unless its disk recovers. */
  get isLagging(): boolean {
    return this.isStale || this.isDiskSlow || this.#disk.logWrites.runningMs >= this.#timeoutMs
  }

  get isStateHung(): boolean {
    return this.#disk.stateBlockedMs() >= this.#limitMs
  }

  get storeWithHungRead(): Store | undefined {
    return STORES.find((store) => this.#readingMs[store] >= HUNG_READ_TIMEOUTS * this.#timeoutMs)
  }

  update(sample: ProgressSample): void {
    const last = this.#last ?? sample
    this.#last = sample
    // A longer interval was a pause of this process, which has yet to read what arrived in the meantime.
    const elapsedMs = Math.min(sample.now - last.now, 2 * this.#timeoutMs)
    const isLeaderless = last.leader === 'none' && sample.leader === 'none'
    this.#leaderlessMs = isLeaderless ? this.#leaderlessMs + elapsedMs : 0
    if (isCurrent(sample) || this.#leaderlessMs >= this.#limitMs) this.#behindMs = 0
    else if (isBehind(last) && isBehind(sample)) this.#behindMs += elapsedMs
    const isLogStuck = last.commit > last.applicable && sample.applicable === last.applicable
    this.#logStuckMs = isLogStuck ? this.#logStuckMs + elapsedMs : 0
    for (const store of STORES)
      this.#readingMs[store] = Math.min(this.#readingMs[store] + elapsedMs, this.#disk.readingMs(store))
    const limitMs = Math.max(this.#limitMs, toleranceOf(sample.leaderWaitMs))
    this.stall = this.#findStall(sample, limitMs)
    this.state = this.#nextState(sample, limitMs)
    if (this.state === 'stalled' || this.state === 'behind') this.#recordSetback(sample.now)
    else if (this.state === 'current' && isCurrent(sample) && sample.isCaughtUp) this.#setback.isOver = true
  }

  #nextState(sample: ProgressSample, limitMs: number): StalenessState {
    if (this.stall !== undefined) return 'stalled'
    // Neither a new leader nor a slow one excuses a node that gets no entries, as while it waits for a snapshot.
    const isLeftBehind = !sample.isCaughtUp && this.#logStuckMs >= limitMs
    if (sample.leader === 'none') {
      if (this.#leaderlessMs >= Math.max(this.#limitMs, MAX_OUTAGE_MS)) return 'isolated'
      if (isLeftBehind || this.#leaderlessMs >= this.#limitMs) return 'leaderless'
      return this.state === 'behind' ? 'behind' : 'current'
    }
    if (isLeftBehind || this.#behindMs >= limitMs) return 'behind'
    if (sample.leader === 'self' || !this.isStale || lacksLeader(this.state)) return 'current'
    if (!isCurrent(sample)) return 'behind'
    return sample.now - this.#setback.at < this.#setback.recoveryMs ? 'recovering' : 'current'
  }

  #recordSetback(now: number): void {
    const setback = this.#setback
    if (setback.isOver)
      setback.recoveryMs = now - setback.at < setback.recoveryMs + RELAPSE_MS ? RECOVERY_MS : 0
    setback.at = now
    setback.isOver = false
  }

  #findStall(sample: ProgressSample, limitMs: number): Finding<'stalled'> | undefined {
    const entries = sample.commit - sample.applied
    if (Math.min(this.#logStuckMs, this.#disk.logWrites.runningMs) >= limitMs)
      return { kind: 'stalled', store: 'log', entries }
    if (isLeaderNoBetter(sample)) return undefined
    if (entries > 0 && this.#disk.stateBlockedMs() >= limitMs)
      return { kind: 'stalled', store: 'state', entries }
    const store = this.storeWithHungRead
    return store && { kind: 'stalled', store, entries, isRead: true }
  }
}

/** True in the states in which all other nodes may be stale too. */
export function lacksLeader(state: StalenessState): boolean {
  return state === 'leaderless' || state === 'isolated'
}

function isCurrent(sample: ProgressSample): boolean {
  return sample.leader !== 'none' && (sample.isCaughtUp || isLeaderNoBetter(sample))
}

function isBehind(sample: ProgressSample): boolean {
  return sample.leader !== 'none' && !isCurrent(sample)
}

function isLeaderNoBetter({ leader, isLeaderBehind }: ProgressSample): boolean {
  return leader === 'self' || isLeaderBehind
}
