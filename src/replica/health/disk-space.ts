import type { Logger } from 'pino'
import type { Clock, Timer } from '../../common/clock.ts'
import type { NodeId } from '../../raft/types.ts'
import type { DiskSpace } from '../../storage/disk.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import { lowSpace } from '../refusals.ts'
import type { Operation } from '../../kv/types.ts'
import type { MemoryGauge } from './memory.ts'

/**
 * The next check is scheduled before writes at this rate could reach the limit, within the bounds below. With a fixed
 * interval, a fast disk could use up the reserve between two checks.
 */
const MAX_FILL_BYTES_PER_MS = 1024 * 1024
const MIN_CHECK_MS = 25
const MAX_CHECK_MS = 1000

const MEMORY_CHECK_MS = 100

/** Writes resume once free space reaches this multiple of the limit. This keeps a disk near the limit from flapping. */
const RESUME_FACTOR = 1.25

/** Enough for the next segment, and for the tables that a checkpoint and a step of reclaiming write. */
const MIN_FREE_INODES = 64

export interface SpaceGuardDeps {
  readonly disk: { space(): Promise<DiskSpace> }
  readonly clock: Clock
  readonly logger: Logger
  readonly id: NodeId
  readonly isVoter: (id: NodeId) => boolean
  /** Undefined if the node's memory limit is unknown. */
  readonly memory?: Pick<MemoryGauge, 'check' | 'refusal' | 'status'> | undefined
}

interface Peer {
  readonly id: NodeId
  readonly connected: boolean
}

export interface SpaceGuardSettings {
  /** The node is low on space when fewer bytes than this are free. 0 disables the check. */
  readonly minFreeBytes: number
}

/**
 * Stops writes before the disk fills up, because a full disk stops the node. On a nearly full disk, LevelDB can still
 * compact, checkpoints can be written and the log can be trimmed, all of which frees space. The headroom this needs
 * does not grow with the disk, so the limit is a number of bytes.
 *
 * Every node checks its own disk, and reports low space to the leader in its heartbeat replies. The leader refuses
 * writes while its own disk is low, or while no majority of the voters has enough space. If only a minority is low, writes continue
 * and may fill those disks, since the cluster can work without them.
 *
 * Memory is guarded too; see `MemoryGauge`.
 */
export class SpaceGuard {
  readonly #deps: SpaceGuardDeps
  readonly #minFreeBytes: number
  /** Free bytes on each peer that has reported low space. */
  readonly #lowPeers = new Map<NodeId, number>()
  /** The disk size in bytes, or 0 until it is known. */
  diskBytes = 0
  /** Free bytes (at least 1) while this node is low on space; otherwise undefined. */
  lowSpaceBytes: number | undefined
  /** True if this node or a peer is low on disk space. */
  diskAlert = false
  /** True if disk space or memory is low, in which case writes may have to be refused. */
  alert = false
  #failed = false
  #stopped = false
  #timer: Timer | undefined
  #memoryTimer: Timer | undefined

  constructor(deps: SpaceGuardDeps, { minFreeBytes }: SpaceGuardSettings) {
    this.#deps = deps
    this.#minFreeBytes = minFreeBytes
  }

  /** Resolves after the first check. Further checks run periodically. */
  async start(): Promise<void> {
    this.#pollMemory()
    await this.#pollDisk()
  }

  async #pollDisk(): Promise<void> {
    const freeBytes = await this.#check()
    if (this.#stopped) return
    const isGuarding = this.#minFreeBytes > 0 && this.lowSpaceBytes === undefined
    const untilLowMs = isGuarding ? (freeBytes - this.#minFreeBytes) / MAX_FILL_BYTES_PER_MS : Infinity
    const delayMs = Math.min(MAX_CHECK_MS, Math.max(MIN_CHECK_MS, Math.floor(untilLowMs)))
    this.#timer = this.#deps.clock.after(delayMs, () => void this.#pollDisk())
  }

  #pollMemory(): void {
    const { clock, memory } = this.#deps
    if (memory === undefined || this.#stopped) return
    memory.check()
    this.#updateAlerts()
    this.#memoryTimer = clock.after(MEMORY_CHECK_MS, () => this.#pollMemory())
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    this.#memoryTimer?.cancel()
  }

  /** Records a follower's free space in bytes, which is undefined if it is not low. */
  peerReported(id: NodeId, lowSpaceBytes: number | undefined): void {
    if (lowSpaceBytes !== undefined) this.#lowPeers.set(id, lowSpaceBytes)
    else if (this.#lowPeers.size > 0) this.#lowPeers.delete(id)
    this.#updateAlerts()
  }

  /** A node that was removed can no longer report that it has recovered. */
  membersChanged(ids: readonly NodeId[]): void {
    for (const id of this.#lowPeers.keys()) if (!ids.includes(id)) this.peerReported(id, undefined)
  }

  /**
   * True if a majority of the voters is connected and has enough disk space.
   *
   * @param peers the other members
   */
  hasMajority(peers: readonly Peer[]): boolean {
    const voters = peers.filter(({ id }) => this.#deps.isVoter(id))
    const others = voters.filter(({ id, connected }) => connected && !this.#lowPeers.has(id)).length
    return 2 * (others + Number(this.lowSpaceBytes === undefined)) > 1 + voters.length
  }

  /**
   * Returns the error with which the leader refuses writes that need space, or undefined if they are allowed.
   *
   * @param peers the other members
   */
  refusal(peers: readonly Peer[], operation?: Operation): ErrorDetail | undefined {
    return this.#diskRefusal(peers) ?? this.#deps.memory?.refusal(operation)
  }

  /** True if this node, as the leader, refuses writes for lack of disk space. */
  isOutOfSpace(peers: readonly Peer[]): boolean {
    return this.#diskRefusal(peers) !== undefined
  }

  #diskRefusal(peers: readonly Peer[]): ErrorDetail | undefined {
    const ownFreeBytes = this.lowSpaceBytes
    if (ownFreeBytes !== undefined) return lowSpace([[this.#deps.id, ownFreeBytes]], this.#minFreeBytes)
    const low = [...this.#lowPeers].filter(([id]) => this.#deps.isVoter(id))
    return low.length === 0 || this.hasMajority(peers) ? undefined : lowSpace(low, this.#minFreeBytes)
  }

  #updateAlerts(): void {
    this.diskAlert = this.lowSpaceBytes !== undefined || this.#lowPeers.size > 0
    this.alert = this.diskAlert || this.#deps.memory?.status.isLow === true
  }

  /** Returns the free space in bytes, or Infinity if it is unknown. */
  async #check(): Promise<number> {
    const { disk, logger } = this.#deps
    let [freeBytes, freeInodes] = [Infinity, Infinity]
    try {
      const space = await disk.space()
      ;({ freeBytes, freeInodes = Infinity } = space)
      this.diskBytes = space.totalBytes
      this.#failed = false
    } catch (error) {
      if (!this.#failed) logger.warn({ err: error }, 'cannot read the free disk space')
      this.#failed = true
    }
    if (!this.#stopped) this.#update(freeBytes, freeInodes)
    return freeBytes
  }

  #update(freeBytes: number, freeInodes: number): void {
    const { logger } = this.#deps
    const minFreeBytes = this.#minFreeBytes
    const wasLow = this.lowSpaceBytes !== undefined
    const factor = wasLow ? RESUME_FACTOR : 1
    const lacksInodes = minFreeBytes > 0 && freeInodes < MIN_FREE_INODES * factor
    const low = lacksInodes || freeBytes < minFreeBytes * factor
    // Without inodes, none of the free bytes can be used.
    this.lowSpaceBytes = low ? Math.max(1, lacksInodes ? 0 : freeBytes) : undefined
    this.#updateAlerts()
    if (low === wasLow) return
    if (lacksInodes)
      logger.warn({ freeInodes }, 'low on disk space (inodes): only reads and deletes are allowed')
    else if (low)
      logger.warn({ freeBytes, minFreeBytes }, 'low on disk space: only reads and deletes are allowed')
    else logger.info({ freeBytes, minFreeBytes }, 'disk space recovered: writes are allowed again')
  }
}
