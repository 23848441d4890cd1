import type { Logger } from 'pino'
import type { DataAlarm } from '../../health/findings.ts'
import type { Clock } from '../../common/clock.ts'
import { OlderCopyError } from '../../common/errors.ts'
import type { NodeId } from '../../raft/types.ts'
import type { DataDirectory } from '../../storage/data-directory.ts'
import type { StartStore } from '../../storage/starts-file.ts'
import type { Peer, Refusal } from '../../transport/transport.ts'
import type { Start, Verdict } from '../../wire/peers/hello.ts'

/** A node that has had no leader for this many election timeouts no longer represents the cluster. */
const ISOLATED_AFTER_TIMEOUTS = 10

export interface OlderCopiesDeps {
  readonly id: NodeId
  /** This node's data directory. */
  readonly directory: Pick<DataDirectory, 'path' | 'starts'>
  readonly clock: Clock
  readonly logger: Pick<Logger, 'error'>
  readonly electionMs: number
  /** True if this node knows a leader and is connected to a majority. */
  readonly inMajority: () => boolean
  /** Called when this node must stop, because of an OlderCopyError or a disk failure. */
  readonly failed: (error: unknown) => void
}

/**
 * Detects nodes that run on an older copy of their data directory: a restored disk, a VM snapshot, or a copy running
 * alongside the original. Such a node has forgotten votes and acknowledgments, just like one that lost its disk.
 *
 * On every start, a node picks a random number and persists it before its first Hello. Once it participates, it
 * reports its log position to its peers, which persist that start before they act on anything from the node. A peer
 * that knows of a later start refuses the copy, and the copy stops. But if no such peer was reachable and a majority
 * has moved on with the copy, that cannot be undone. In that case the peer that knows of the later start stops
 * instead, preserving the data that only it still has.
 */
export class OlderCopies {
  readonly #deps: OlderCopiesDeps
  /** The most recent starts of this node's directory, ending with the current one. */
  #ownStarts: readonly Start[] = []
  /** The start that each connected peer reported in its Hello. */
  readonly #helloStarts = new Map<NodeId, Start>()
  /** The newest start in which each peer participated. */
  readonly #knownStarts: Map<NodeId, Start>
  /** The newest log batch that each peer has reported as persisted since that start. */
  readonly #logBatches = new Map<NodeId, number>()
  /** The random number of each peer's start whose Hello has been dismissed once as possibly delayed. */
  readonly #dismissedStarts = new Map<NodeId, number>()
  /** Starts that are being persisted. */
  readonly #writing = new Map<NodeId, Promise<void>>()
  /** When this node last lost its leader, in milliseconds, or undefined if it has one. */
  #leaderlessSince: number | undefined = -Infinity

  constructor(deps: OlderCopiesDeps) {
    this.#deps = deps
    this.#knownStarts = new Map(this.#startStore.peers)
  }

  get own(): readonly Start[] {
    return this.#ownStarts
  }

  /** A problem that needs an operator's attention, if any. */
  get alarm(): DataAlarm | undefined {
    const { leftBehind } = this.#startStore
    if (leftBehind.length === 0) return undefined
    return { kind: 'alarm', cause: 'olderCopy', leftBehind }
  }

  /** Records this start and resolves once it is durable. It must not be sent to peers before then. */
  async recordStart(logBatch: number): Promise<void> {
    this.#ownStarts = await this.#startStore.recordStart(logBatch)
    this.#logAlarm()
  }

  leaderChanged(leader: NodeId | undefined): void {
    this.#leaderlessSince =
      leader === undefined ? (this.#leaderlessSince ?? this.#deps.clock.now()) : undefined
  }

  /** Checks a peer's starts. Returns a refusal if it runs on an older copy; otherwise undefined. */
  checkPeer(peer: Peer): Refusal | undefined {
    const { id: self, inMajority, directory, failed } = this.#deps
    const { id } = peer
    const known = this.#newestOf(id)
    if (known === undefined || !isOlderCopy(peer.starts, known)) return undefined
    const reason = `${id} runs on an older copy of its data directory: ${self} knows of a newer one`
    if (!peer.inMajority || inMajority()) return { reason, verdict: 'olderCopy' }
    // A majority appears to have moved on with the copy. That is certain only if this node has had no leader for a
    // long time. Otherwise this node may be about to find a leader, and the copy about to lose its own.
    if (!this.#isIsolated() || this.#dismissOnce(peer)) return { reason }
    failed(leftBehindError(self, id, directory.path))
    return {
      reason: `${reason}, but the cluster has moved on with the older copy, so ${self} is stopping`,
      verdict: 'leftBehind',
    }
  }

  /** Call when a peer connects. If it had been left behind, it has since been repaired. */
  async connected({ id, starts }: Peer): Promise<void> {
    const start = starts.at(-1)
    if (start === undefined) this.#helloStarts.delete(id)
    else this.#helloStarts.set(id, start)
    const { leftBehind } = this.#startStore
    if (!leftBehind.includes(id)) return
    await this.#startStore.rememberLeftBehind(leftBehind.filter((other) => other !== id))
  }

  /**
   * Records that a connected peer is participating, along with its newest persisted log batch.
   *
   * @returns a promise that must resolve before acting on anything from the peer, or undefined if there is no need to
   *   wait
   */
  recordProgress(id: NodeId, logBatch: number): Promise<void> | undefined {
    const start = this.#helloStarts.get(id)
    if (start === undefined) return undefined
    this.#logBatches.set(id, logBatch)
    if (this.#knownStarts.get(id)?.count === start.count) return this.#writing.get(id)
    this.#knownStarts.set(id, start)
    const written = this.#startStore.remember(id, start).finally(() => this.#writing.delete(id))
    this.#writing.set(id, written)
    return written
  }

  /** Persists a peer's newest known log batch, in case the peer comes back with fewer batches. */
  async save(id: NodeId): Promise<void> {
    const known = this.#newestOf(id)
    if (known === undefined || known.logBatch === this.#startStore.peers.get(id)?.logBatch) return
    this.#knownStarts.set(id, known)
    await this.#startStore.remember(id, known)
  }

  /** Durably forgets the starts of a peer's old data directory, after it has been replaced. */
  async replaced(id: NodeId): Promise<void> {
    this.#knownStarts.delete(id)
    this.#logBatches.delete(id)
    await this.#writing.get(id)
    await this.#startStore.forgetAll(id)
  }

  /**
   * Handles a peer that has permanently refused this node, is stopping because of it, or is withdrawing its own
   * start.
   */
  async handleVerdict(by: NodeId, verdict: Verdict): Promise<void> {
    const { id, directory, failed } = this.#deps
    const { leftBehind } = this.#startStore
    if (verdict === 'olderCopy') {
      failed(olderCopyError(id, by, directory.path))
    } else if (verdict === 'retired') {
      failed(retiredError(id, by, directory.path))
    } else if (verdict === 'withdrawn') {
      await this.#withdraw(by)
    } else if (!leftBehind.includes(by)) {
      await this.#startStore.rememberLeftBehind([...leftBehind, by])
      this.#logAlarm()
    }
  }

  /**
   * Returns the final message to peers when this node must stop permanently. If it has written nothing since it
   * started, it has neither voted nor acknowledged anything. The peers must then forget this start, or they would
   * refuse the newest copy.
   */
  finalMessage(logBatch: number): Refusal | undefined {
    if (this.#ownStarts.at(-1)?.logBatch !== logBatch) return undefined
    return { reason: `${this.#deps.id} withdraws its last start`, verdict: 'withdrawn' }
  }

  #logAlarm(): void {
    const { logger, directory } = this.#deps
    const { leftBehind } = directory.starts
    if (leftBehind.length === 0) return
    const [peerNames, pronoun] = [leftBehind.join(' and '), leftBehind.length === 1 ? 'its' : 'their']
    logger.error(
      { leftBehind },
      `this node was started on an older copy of its data directory while ${peerNames} was offline, ` +
        'and the cluster has moved on with it. ' +
        `It may be missing acknowledged writes that ${peerNames} still has in ${pronoun} data directory. ` +
        'Run `balsa recover --data DIR` there to see the options',
    )
  }

  get #startStore(): StartStore {
    return this.#deps.directory.starts
  }

  #newestOf(id: NodeId): Start | undefined {
    const known = this.#knownStarts.get(id)
    return known && { ...known, logBatch: Math.max(known.logBatch, this.#logBatches.get(id) ?? 0) }
  }

  /** Handles a peer withdrawing the start that it reported in its Hello. */
  async #withdraw(id: NodeId): Promise<void> {
    const start = this.#helloStarts.get(id)
    this.#helloStarts.delete(id)
    if (start === undefined || this.#knownStarts.get(id)?.count !== start.count) return
    this.#knownStarts.delete(id)
    this.#logBatches.delete(id)
    await this.#writing.get(id)
    await this.#startStore.forget(id)
    const before = this.#startStore.peers.get(id)
    if (before !== undefined) this.#knownStarts.set(id, before)
  }

  /**
   * True the first time a Hello arrives from an earlier start of a peer whose later start has already connected. It
   * may have been delayed in the network while its sender restarted. A copy that is really running dials again.
   */
  #dismissOnce({ id, starts }: Peer): boolean {
    const { count, random } = starts.at(-1)!
    const isOvertaken = count < (this.#helloStarts.get(id)?.count ?? 0)
    if (!isOvertaken || this.#dismissedStarts.get(id) === random) return false
    this.#dismissedStarts.set(id, random)
    return true
  }

  #isIsolated(): boolean {
    const { clock, electionMs } = this.#deps
    const since = this.#leaderlessSince
    return since !== undefined && clock.now() - since >= ISOLATED_AFTER_TIMEOUTS * electionMs
  }
}

/**
 * True if a data directory is an older copy of the one that `known` is a start of. There are three cases: it never
 * reached that start; its start with the same count has a different random number; or at the next start its log had
 * fewer batches than the peer had previously reported.
 *
 * @param starts the directory's most recent starts, oldest first
 */
export function isOlderCopy(starts: readonly Start[], known: Start): boolean {
  const newest = starts.at(-1)
  if (newest === undefined) return false
  if (newest.count < known.count) return true
  const same = starts.find(({ count }) => count === known.count)
  if (same !== undefined && same.random !== known.random) return true
  const next = starts.find(({ count }) => count > known.count)
  return next !== undefined && next.logBatch < known.logBatch
}

function olderCopyError(id: NodeId, witness: NodeId, path: string): OlderCopyError {
  return new OlderCopyError(
    `${path} is an older copy of ${id}'s data directory (a restored disk, a VM snapshot, or a copy running ` +
      `alongside the original): ${witness} knows of a newer one. This copy lacks votes that ${id} has since cast and ` +
      `writes that it has acknowledged. ${id} has stopped and will not start on this copy again. ` +
      `Restart ${id} with its newest data directory.`,
  )
}

function retiredError(id: NodeId, witness: NodeId, path: string): OlderCopyError {
  return new OlderCopyError(
    `${path} is an older copy of ${id}'s data: ${witness} knows that the cluster has replaced it with another data ` +
      `directory. It lacks the votes and writes since then. ${id} has stopped and will not start on this copy again. ` +
      `Restart ${id} with its newest data directory.`,
    { retired: true },
  )
}

function leftBehindError(id: NodeId, copy: NodeId, path: string): OlderCopyError {
  return new OlderCopyError(
    `While ${id} was offline, ${copy} was started on an older copy of its data directory, and the cluster has moved on ` +
      `with it. The cluster may be missing acknowledged writes; those that ${id} still has are in ${path}. ` +
      `${id} has stopped so that the cluster does not overwrite them.`,
    { leftBehind: true },
  )
}
