import type { Logger } from 'pino'
import type { Clock, Timer } from '../../clock.ts'
import { DamagedDataError } from '../../errors.ts'
import type { NodeId, LogIndex } from '../../raft/types.ts'
import type { Members } from '../members.ts'

export interface StateWatchParts {
  readonly digests: StateDigests
  readonly members: Pick<Members, 'others'>
  /** Asks a peer for its digests. Rejects if it does not answer. */
  readonly ask: (id: NodeId) => Promise<readonly StateDigest[]>
  readonly clock: Clock
  readonly logger: Logger
  /** The time between two comparisons, in milliseconds. */
  readonly intervalMs: number
}

export interface StateWatchEvents {
  /** A majority contradicts this node's state. The node must stop. */
  damaged(error: DamagedDataError): void
  /** States differ, and nobody can tell which one is wrong. The node should check its own data. */
  suspicious(): void
}

/**
 * Regularly compares this node's state with its peers', at the same entries of the log. A difference is an alarm. A
 * node that a majority contradicts stops, and the others log an error that names it.
 */
export class StateWatch {
  readonly #parts: StateWatchParts
  readonly #events: StateWatchEvents
  #timer: Timer | undefined
  #stopped = false
  #alarm: string | undefined

  constructor(parts: StateWatchParts, events: StateWatchEvents) {
    this.#parts = parts
    this.#events = events
  }

  /** The difference that was found last, in words; undefined if there is none. */
  get alarm(): string | undefined {
    return this.#alarm
  }

  start(): void {
    this.#schedule()
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
  }

  /** Asks and compares once. */
  async look(): Promise<void> {
    const { others } = this.#parts.members
    const answers = await Promise.all(
      [...others.keys()].map(async (id) => {
        // A peer that does not answer is reported elsewhere.
        const digests = await this.#parts.ask(id).catch(() => [])
        return [id, digests] as const
      }),
    )
    if (this.#stopped) return
    this.#report(compareStates(this.#parts.digests.list, new Map(answers), others.size + 1))
  }

  #schedule(): void {
    const { clock, intervalMs } = this.#parts
    this.#timer = clock.after(intervalMs, () => {
      void this.look().then(() => {
        if (!this.#stopped) this.#schedule()
      })
    })
  }

  #report(difference: Difference | undefined): void {
    if (difference === undefined) {
      this.#alarm = undefined
      return
    }
    const { index, others, wrong } = difference
    const what = `this node's state differs from that of ${others.join(' and ')} after entry ${index}`
    this.#alarm =
      wrong === 'others'
        ? `${what}: a majority agrees with this node, so their state is damaged`
        : `${what}: cannot determine which state is damaged`
    this.#parts.logger.error(
      { index, others, wrong },
      wrong === 'own' ? `${what}: this node's state is damaged` : this.#alarm,
    )
    if (wrong === 'own') {
      this.#events.damaged(
        new DamagedDataError(
          `This node's state differs from that of ${others.join(' and ')} after entry ${index}, and a majority ` + 'disagrees with it. The state is damaged and is no longer served. ' + 'Run `balsa recover --data DIR --rebuild` to see how to rebuild it.',
        ),
      )
    } else if (wrong === undefined) this.#events.suspicious()
  }
}

/** The hash of the state right after an entry was applied. */
export interface StateDigest {
  readonly index: LogIndex
  /** In hexadecimal. */
  readonly hash: string
}

/** The number of digests to keep: a few minutes of a busy cluster, so that nodes that lag still have some in common. */
const MOST = 256

/**
 * The hashes of a node's state at the newest time stamps of the log. All nodes apply these entries, so their states can
 * be compared while they run.
 */
export class StateDigests {
  #kept: StateDigest[] = []

  /** Oldest first. */
  get list(): readonly StateDigest[] {
    return this.#kept
  }

  /** The entry at `index` was just applied. */
  add(index: LogIndex, hash: string): void {
    this.#kept.push({ index, hash })
    if (this.#kept.length > 2 * MOST) this.#kept = this.#kept.slice(-MOST)
  }
}

/** A difference between states that should be the same. */
export interface Difference {
  /** The entry after which the states differ. */
  readonly index: LogIndex
  /** The nodes whose state differs from this node's. */
  readonly others: readonly NodeId[]
  /** The side whose state a majority of the cluster contradicts; undefined if no state has a majority. */
  readonly wrong: 'own' | 'others' | undefined
}

/**
 * Compares this node's state with that of each peer, at the newest entry for which both have a hash. Returns undefined
 * if there is no difference.
 *
 * @param members the number of nodes in the cluster
 */
export function compareStates(
  own: readonly StateDigest[],
  peers: ReadonlyMap<NodeId, readonly StateDigest[]>,
  members: number,
): Difference | undefined {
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
  const winner = [...votes].find(([, count]) => count > members / 2)?.[0]
  const wrong = winner === undefined ? undefined : winner === hash ? 'others' : 'own'
  return { index, others, wrong }
}
