import type { Stopwatch } from '../../common/clock.ts'
import type { Finding } from '../../health/findings.ts'
import type { LogIndex } from '../../raft/types.ts'

/** Logged when a node becomes stale. The overload campaign looks for it, to find false alarms. */
export const STALE_MESSAGE = 'this node is stale, and sends its clients to other nodes'

/** A node is stale once it has not been current for this many election timeouts, which an election does not take. */
const STALE_TIMEOUTS = 3

/** With a shorter election timeout, a busy disk or CPU would be taken for a hung one. In milliseconds. */
const MIN_TIMEOUT_MS = 1000

/** A read hangs after this many election timeouts. It may take many seeks, and no other node does the same work. */
const HUNG_READ_TIMEOUTS = 6

const STORES = ['log', 'state'] as const
type Store = (typeof STORES)[number]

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
  readonly hasLeader: boolean
  readonly isCaughtUp: boolean
  /** True if the leader, which may be this node, is no better off. Its clients would gain nothing by moving. */
  readonly isLeaderBehind: boolean
  readonly commit: LogIndex
  /** The last entry that this node could apply. */
  readonly applicable: LogIndex
  readonly applied: LogIndex
}

/**
 * Decides whether a node must send its clients to other nodes. A node is current while it has a leader, and applies
 * what that leader commits. It is stale once it has not been for a few seconds.
 *
 * Load and long entries slow all nodes alike, so only a comparison counts: with the majority that has stored an entry,
 * or with the leader. The time that an entry takes to apply never does.
 */
export class Staleness {
  isStale = false
  /** Set if the cause is the node's own disk. */
  stall: Finding<'stalled'> | undefined
  readonly #disk: DiskActivity
  readonly #timeoutMs: number
  readonly #limitMs: number
  #last: ProgressSample | undefined
  #notCurrentMs = 0
  #logStuckMs = 0
  readonly #readingMs = { log: 0, state: 0 }

  constructor(electionMs: number, disk: DiskActivity) {
    this.#disk = disk
    this.#timeoutMs = Math.max(MIN_TIMEOUT_MS, electionMs)
    this.#limitMs = STALE_TIMEOUTS * this.#timeoutMs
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
    const isUnchanged = !isCurrent(last) && !isCurrent(sample) && last.hasLeader === sample.hasLeader
    this.#notCurrentMs = isUnchanged ? this.#notCurrentMs + elapsedMs : 0
    const isLogStuck = last.commit > last.applicable && sample.applicable === last.applicable
    this.#logStuckMs = isLogStuck ? this.#logStuckMs + elapsedMs : 0
    for (const store of STORES)
      this.#readingMs[store] = Math.min(this.#readingMs[store] + elapsedMs, this.#disk.readingMs(store))
    this.stall = this.#findStall(sample)
    // Neither a new leader nor a slow one excuses a node that gets no entries, as while it waits for a snapshot.
    const isLeftBehind = !sample.isCaughtUp && this.#logStuckMs >= this.#limitMs
    this.isStale = this.stall !== undefined || isLeftBehind || this.#notCurrentMs >= this.#limitMs
  }

  #findStall({ applied, commit, isLeaderBehind }: ProgressSample): Finding<'stalled'> | undefined {
    const entries = commit - applied
    if (Math.min(this.#logStuckMs, this.#disk.logWrites.runningMs) >= this.#limitMs)
      return { kind: 'stalled', store: 'log', entries }
    if (entries > 0 && this.isStateHung && !isLeaderBehind)
      return { kind: 'stalled', store: 'state', entries }
    const store = this.storeWithHungRead
    if (store !== undefined && !isLeaderBehind) return { kind: 'stalled', store, entries, isRead: true }
    return undefined
  }
}

function isCurrent({ hasLeader, isCaughtUp, isLeaderBehind }: ProgressSample): boolean {
  return hasLeader && (isCaughtUp || isLeaderBehind)
}
