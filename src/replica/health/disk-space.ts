import type { Logger } from 'pino'
import type { Clock, Timer } from '../../clock.ts'
import type { NodeId } from '../../raft/types.ts'
import type { DiskSpace } from '../../storage/disk.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import { lowSpace } from '../refusals.ts'
import type { Operation, StateMachine } from '../../kv/types.ts'
import type { DataDirectory, DirectoryUsage } from '../../storage/data-directory.ts'
import type { Checkpointer } from '../state/checkpointer.ts'
import type { MemoryGauge } from './memory.ts'

/**
 * The next check comes before writes at this rate could reach the limit, within these bounds. At a fixed interval, a fast disk
 * would use up the reserve below the limit between two checks.
 */
const MAX_FILL_BYTES_PER_MS = 1024 * 1024
const MIN_CHECK_MS = 25
const MAX_CHECK_MS = 1000

const MEMORY_CHECK_MS = 100

/** Writes resume once this many times the limit is free. Otherwise a disk at its limit would switch back and forth. */
const LIFT = 1.25

export interface SpaceGuardParts {
  readonly disk: { space(): Promise<DiskSpace> }
  readonly clock: Clock
  readonly logger: Logger
  readonly id: NodeId
  /** Undefined if the node does not know its memory. */
  readonly memory?: Pick<MemoryGauge, 'check' | 'refusal' | 'status'> | undefined
}

interface Peer {
  readonly id: NodeId
  readonly connected: boolean
}

export interface SpaceGuardSettings {
  /** Below this, in bytes, the node is low on space. 0: it never is. */
  readonly minFreeBytes: number
}

/**
 * Stops writes before the disk is full. A full disk stops the node. On a disk that is nearly full, LevelDB can still
 * compact, checkpoints can be written and the log can be cut, and that frees space again. The space that this needs does
 * not grow with the disk, so the limit is a number of bytes.
 *
 * Every node checks its own disk. A node that is low on space tells the leader in its heartbeat replies. The leader
 * refuses writes while its own disk is low, and while no majority of the nodes has enough space. If only a minority is
 * low, writes go on and may fill those disks: the cluster can work without them.
 *
 * Memory is guarded too; see `MemoryGauge`.
 */
export class SpaceGuard {
  readonly #parts: SpaceGuardParts
  readonly #minFreeBytes: number
  /** The free space of each peer that has reported to be low, in bytes. */
  readonly #lowPeers = new Map<NodeId, number>()
  /** The size of the disk in bytes; 0 until it is known. */
  diskBytes = 0
  /** The free space in bytes, at least 1, while this node is low on space; otherwise undefined. */
  lowSpaceBytes: number | undefined
  /** True if this node or a peer is low on disk space. */
  diskAlert = false
  /** True if disk space or memory is low, so that writes may have to be refused. */
  alert = false
  #failed = false
  #stopped = false
  #timer: Timer | undefined
  #memoryTimer: Timer | undefined

  constructor(parts: SpaceGuardParts, { minFreeBytes }: SpaceGuardSettings) {
    this.#parts = parts
    this.#minFreeBytes = minFreeBytes
  }

  /** Resolves after the first check. More checks follow at intervals. */
  async start(): Promise<void> {
    this.#watchMemory()
    await this.#watchDisk()
  }

  async #watchDisk(): Promise<void> {
    const freeBytes = await this.#check()
    if (this.#stopped) return
    const isGuarding = this.#minFreeBytes > 0 && this.lowSpaceBytes === undefined
    const untilLowMs = isGuarding ? (freeBytes - this.#minFreeBytes) / MAX_FILL_BYTES_PER_MS : Infinity
    const delayMs = Math.min(MAX_CHECK_MS, Math.max(MIN_CHECK_MS, Math.floor(untilLowMs)))
    this.#timer = this.#parts.clock.after(delayMs, () => void this.#watchDisk())
  }

  #watchMemory(): void {
    const { clock, memory } = this.#parts
    if (memory === undefined || this.#stopped) return
    memory.check()
    this.#raiseAlert()
    this.#memoryTimer = clock.after(MEMORY_CHECK_MS, () => this.#watchMemory())
  }

  stop(): void {
    this.#stopped = true
    this.#timer?.cancel()
    this.#memoryTimer?.cancel()
  }

  /** A follower has reported its free space in bytes; undefined if it is not low. */
  peerReported(id: NodeId, lowSpaceBytes: number | undefined): void {
    if (lowSpaceBytes !== undefined) this.#lowPeers.set(id, lowSpaceBytes)
    else if (this.#lowPeers.size > 0) this.#lowPeers.delete(id)
    this.#raiseAlert()
  }

  /**
   * The refusal of writes that need space, for the leader; undefined if they are allowed.
   *
   * @param peers the other members
   */
  refusal(peers: readonly Peer[], operation?: Operation): ErrorDetail | undefined {
    return this.#diskRefusal(peers) ?? this.#parts.memory?.refusal(operation)
  }

  #diskRefusal(peers: readonly Peer[]): ErrorDetail | undefined {
    const own = this.lowSpaceBytes
    if (own !== undefined) return lowSpace([[this.#parts.id, own]], this.#minFreeBytes)
    if (this.#lowPeers.size === 0) return undefined
    const able = 1 + peers.filter(({ id, connected }) => connected && !this.#lowPeers.has(id)).length
    if (able > (1 + peers.length) / 2) return undefined
    return lowSpace([...this.#lowPeers], this.#minFreeBytes)
  }

  #raiseAlert(): void {
    this.diskAlert = this.lowSpaceBytes !== undefined || this.#lowPeers.size > 0
    this.alert = this.diskAlert || this.#parts.memory?.status.isLow === true
  }

  /** Returns the free space in bytes, or Infinity if it is unknown. */
  async #check(): Promise<number> {
    const { disk, logger } = this.#parts
    let freeBytes = Infinity
    try {
      const space = await disk.space()
      ;({ freeBytes } = space)
      this.diskBytes = space.totalBytes
      this.#failed = false
    } catch (error) {
      if (!this.#failed) logger.warn({ err: error }, 'cannot read the free disk space')
      this.#failed = true
    }
    if (!this.#stopped) this.#update(freeBytes)
    return freeBytes
  }

  #update(freeBytes: number): void {
    const { logger } = this.#parts
    const minFreeBytes = this.#minFreeBytes
    const wasLow = this.lowSpaceBytes !== undefined
    const low = freeBytes < (wasLow ? minFreeBytes * LIFT : minFreeBytes)
    this.lowSpaceBytes = low ? Math.max(1, freeBytes) : undefined
    this.#raiseAlert()
    if (low === wasLow) return
    if (low) logger.warn({ freeBytes, minFreeBytes }, 'low on disk space: only reads and deletes are allowed')
    else logger.info({ freeBytes, minFreeBytes }, 'disk space recovered: writes are allowed again')
  }
}

/** The use of the disk space for keys and their history, in bytes. */
export interface StateSpace {
  /** The present of all keys. */
  readonly liveBytes: number
  /** Older changes that can be read. */
  readonly historyBytes: number
  /** The rest. It is freed little by little. */
  readonly reclaimableBytes: number
}

/** The disk space that a node's data uses, and the free space, in bytes. */
export interface DiskStatus extends DirectoryUsage, DiskSpace {
  readonly stateSpace: StateSpace
  /** True if the free space is below the limit, so that writes are refused. */
  readonly lowOnSpace: boolean
  /** The time since the last checkpoint was written, in milliseconds. */
  readonly checkpointAgeMs: number
}

/** Returns the status of a node's disk. If the disk cannot be read, logs a warning and returns undefined. */
export async function diskStatusOf(
  directory: DataDirectory,
  machine: Pick<StateMachine, 'space'>,
  guard: SpaceGuard,
  checkpointer: Checkpointer,
  { logger }: { readonly logger: Logger },
): Promise<DiskStatus | undefined> {
  try {
    const rows = directory.stateStore.rowBytes?.() ?? Promise.resolve(0)
    const [usage, space, rowBytes] = await Promise.all([directory.usage(), directory.space(), rows])
    const { liveBytes, historyBytes } = machine.space
    const reclaimableBytes = Math.max(0, rowBytes - liveBytes - historyBytes)
    const stateSpace = { liveBytes, historyBytes, reclaimableBytes }
    const lowOnSpace = guard.lowSpaceBytes !== undefined
    return { ...usage, ...space, stateSpace, lowOnSpace, checkpointAgeMs: Math.round(checkpointer.ageMs) }
  } catch (error) {
    logger.warn({ err: error }, 'cannot read the disk status')
    return undefined
  }
}
