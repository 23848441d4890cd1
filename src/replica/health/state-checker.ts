import type { Logger } from 'pino'
import { textOf } from '../../health/conditions.ts'
import type { DataAlarm } from '../../health/findings.ts'
import type { Clock, Timer } from '../../common/clock.ts'
import { DamagedDataError } from '../../common/errors.ts'
import type { NodeId, LogIndex } from '../../raft/types.ts'
import type { Members } from '../membership/members.ts'

export interface StateCheckerDeps {
  readonly digests: StateDigests
  readonly members: Pick<Members, 'others'>
  /** Requests a peer's digests. Rejects if the peer does not respond. */
  readonly fetchDigests: (id: NodeId) => Promise<readonly StateDigest[]>
  readonly clock: Clock
  readonly logger: Logger
  /** The interval between comparisons, in milliseconds. */
  readonly intervalMs: number
}

export interface StateCheckerEvents {
  /** A majority disagrees with this node's state. The node must stop. */
  damaged(error: DamagedDataError): void
  /** States differ, but no majority shows which one is wrong. The node should verify its own data. */
  suspicious(): void
}

/**
 * Periodically compares this node's state with its peers' at the same log entries. A mismatch raises an alarm. A node
 * that disagrees with the majority stops, and the others log an error that names it.
 */
export class StateChecker {
  readonly #deps: StateCheckerDeps
  readonly #events: StateCheckerEvents
  #timer: Timer | undefined
  #stopped = false
  #alarm: DataAlarm | undefined

  constructor(deps: StateCheckerDeps, events: StateCheckerEvents) {
    this.#deps = deps
    this.#events = events
  }

  /** The mismatch found by the last check, or undefined if there was none. */
  get alarm(): DataAlarm | undefined {
    return this.#alarm
  }

  start(): void {
    this.#schedule()
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  /** Fetches the peers' digests and compares them once. */
  async check(): Promise<void> {
    const { others } = this.#deps.members
    const responses = await Promise.all(
      [...others.keys()].map(async (id) => {
        // Unresponsive peers are reported elsewhere.
        const digests = await this.#deps.fetchDigests(id).catch(() => [])
        return [id, digests] as const
      }),
    )
    if (this.#stopped) return
    this.#report(compareStates(this.#deps.digests.list, new Map(responses), others.size + 1))
  }

  #schedule(): void {
    const { clock, intervalMs } = this.#deps
    this.#timer = clock.after(intervalMs, () => {
      void this.check().then(() => {
        if (!this.#stopped) this.#schedule()
      })
    })
  }

  #report(mismatch: StateMismatch | undefined): void {
    if (mismatch === undefined) {
      this.#alarm = undefined
      return
    }
    const { index, others, wrong } = mismatch
    this.#alarm = { kind: 'alarm', cause: 'diverged', index, others, wrong }
    this.#deps.logger.error({ index, others, wrong }, textOf(this.#alarm))
    if (wrong === 'own') {
      this.#events.damaged(
        new DamagedDataError(
          `This node's state differs from that of ${others.join(' and ')} after entry ${index}, and a majority ` +
            'disagrees with it. The state is damaged and is no longer served. ' +
            'Run `balsa recover --data DIR --rebuild` to see how to rebuild it.',
        ),
      )
    } else if (wrong === undefined) this.#events.suspicious()
  }
}

/** The state hash immediately after an entry was applied. */
export interface StateDigest {
  readonly index: LogIndex
  /** Hex-encoded. */
  readonly hash: string
}

/**
 * The number of digests to keep. It covers a few minutes on a busy cluster, so that lagging nodes still have some in
 * common.
 */
const KEPT_DIGESTS = 256

/**
 * A node's state hashes at the most recent timestamp entries. Every node applies these entries, so states can be
 * compared while the nodes are running.
 */
export class StateDigests {
  #digests: StateDigest[] = []

  /** Oldest first. */
  get list(): readonly StateDigest[] {
    return this.#digests
  }

  /** Records the hash for the entry at `index`, which was just applied. */
  add(index: LogIndex, hash: string): void {
    this.#digests.push({ index, hash })
    if (this.#digests.length > 2 * KEPT_DIGESTS) this.#digests = this.#digests.slice(-KEPT_DIGESTS)
  }
}

/** A mismatch between states that should be identical. */
export interface StateMismatch {
  /** The entry after which the states differ. */
  readonly index: LogIndex
  /** The nodes whose state differs from this node's. */
  readonly others: readonly NodeId[]
  /** The side that a majority of the cluster disagrees with, or undefined if no state has a majority. */
  readonly wrong: 'own' | 'others' | undefined
}

/**
 * Compares this node's state with each peer's, at the newest entry for which both have a hash. Returns undefined if
 * they all match.
 *
 * @param memberCount the number of nodes in the cluster
 */
export function compareStates(
  own: readonly StateDigest[],
  peers: ReadonlyMap<NodeId, readonly StateDigest[]>,
  memberCount: number,
): StateMismatch | undefined {
  const ownByIndex = new Map(own.map(({ index, hash }) => [index, hash]))
  let index = 0
  for (const digests of peers.values()) {
    const common = digests.findLast((digest) => ownByIndex.has(digest.index))
    if (common !== undefined && ownByIndex.get(common.index) !== common.hash)
      index = Math.max(index, common.index)
  }
  if (index === 0) return undefined
  const hash = ownByIndex.get(index)!
  const votes = new Map([[hash, 1]])
  const others: NodeId[] = []
  for (const [id, digests] of peers) {
    const theirs = digests.find((digest) => digest.index === index)?.hash
    if (theirs === undefined) continue
    votes.set(theirs, (votes.get(theirs) ?? 0) + 1)
    if (theirs !== hash) others.push(id)
  }
  const winner = [...votes].find(([, count]) => count > memberCount / 2)?.[0]
  const wrong = winner === undefined ? undefined : winner === hash ? 'others' : 'own'
  return { index, others, wrong }
}
