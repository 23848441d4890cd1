import type { Logger } from 'pino'
import { formatMebibytes } from '../../common/format.ts'
import { indexBudgetsFor } from '../../config/memory.ts'
import { ConfigurationError } from '../../common/errors.ts'
import type { Operation, StateMachine, IndexUsage } from '../../kv/types.ts'
import type { NodeId } from '../../raft/types.ts'
import { MIB } from '../../common/units.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import { reserveUseOf } from '../../coordination/reserve.ts'
import { RESERVE_SHARES, type ReserveUse } from '../../wire/commands/grant-lease.ts'
import { lowMemory } from '../refusals.ts'
import { growsIndex } from '../../kv/commands/admission.ts'

/** The fraction of the budget at which the node warns. */
const WARNING_RATIO = 0.8

/** A condition clears at this fraction of the level that triggered it, so that a node near its limit does not flap. */
const RESUME_RATIO = 0.95

/** Writes that were admitted before memory became low are taken to be applied after this many checks. */
const SETTLING_CHECKS = 10

/** The memory that a node is told it needs is a multiple of this. */
const ADVICE_STEP_BYTES = 64 * MIB

type IndexSize = Pick<IndexUsage, 'liveBytes' | 'totalBytes'>

export interface MemoryGaugeDeps {
  readonly id: NodeId
  readonly state: {
    readonly machine: Pick<StateMachine, 'keysFrom'> & {
      readonly indexUsage: IndexSize & Pick<IndexUsage, 'nominalBytes'>
    }
  }
  /** The other members, with their memory limits in bytes (0 or undefined if unknown). */
  readonly peers: () => readonly {
    readonly id: NodeId
    readonly connected: boolean
    readonly memoryBytes?: number | undefined
    readonly indexBytes?: number | undefined
  }[]
  readonly isVoter: (id: NodeId) => boolean
  readonly logger: Pick<Logger, 'info' | 'warn'>
}

/** How much of its memory budget the index uses. */
export interface MemoryStatus {
  /** The connected voter with the least memory, and its limit in bytes. */
  readonly node: NodeId
  readonly limitBytes: number
  /** When this reaches 1, writes that grow the index are refused. */
  readonly usedRatio: number
  readonly isLow: boolean
}

/**
 * Compares the size of the index with the memory that the members have for it, on behalf of `SpaceGuard`. The index
 * is the part of a node that grows with the data. Its size is calculated rather than measured, because the resident
 * set includes mapped files and garbage and does not shrink after deletes.
 *
 * Every member has the same index, so each only needs to know the others' limits. Unlike with disks, the smallest
 * voter decides even if it is in the minority: only writes fill its memory, and once killed it could not restart. A
 * learner never stops the voters: if it is too small, it exits.
 */
export class MemoryGauge {
  readonly #deps: MemoryGaugeDeps
  readonly #ownLimitBytes: number
  status: MemoryStatus
  /** True if history has used up its reserve, so that even overwrites are unsafe. */
  #isFull = false
  /** The nominal size at which data has stopped. The reserve begins there, because a large write overshoots the budget. */
  #dataBytes = 0
  #lowChecks = 0
  #hasWarned = false
  #failed: ((error: ConfigurationError) => void) | undefined

  /** @param limitBytes this node's memory limit, or Infinity if unknown */
  constructor(deps: MemoryGaugeDeps, limitBytes: number) {
    this.#deps = deps
    this.#ownLimitBytes = limitBytes
    this.status = { node: deps.id, limitBytes, usedRatio: 0, isLow: false }
  }

  /** Updates `status`. */
  check(): void {
    const { logger, state } = this.#deps
    const [node, limitBytes] = this.#smallestVoter()
    const { liveBytes, nominalBytes, totalBytes } = state.machine.indexUsage
    const totalRatio = totalBytes / indexBudgetsFor(limitBytes).totalBytes
    const usedRatio = usedRatioOf({ liveBytes, totalBytes }, limitBytes)
    const wasLow = this.status.isLow
    const isLow = usedRatio >= (wasLow ? RESUME_RATIO : 1)
    this.#isFull = totalRatio >= (this.#isFull ? RESUME_RATIO : 1)
    this.status = { node, limitBytes, usedRatio, isLow }
    this.#lowChecks = isLow ? this.#lowChecks + 1 : 0
    if (this.#lowChecks <= SETTLING_CHECKS || nominalBytes < this.#dataBytes) this.#dataBytes = nominalBytes
    if (!this.#deps.isVoter(this.#deps.id)) this.#checkLearner(totalBytes)

    const fields = { member: node, limitBytes, liveBytes, totalBytes }
    const hadWarned = this.#hasWarned
    this.#hasWarned = usedRatio >= WARNING_RATIO * (hadWarned ? RESUME_RATIO : 1)
    if (this.#hasWarned && !hadWarned)
      logger.warn(fields, 'memory is filling up: new keys will soon be refused. Delete keys or add memory')
    if (isLow && !wasLow) logger.warn(fields, 'low on memory: new keys and leases are refused')
    if (wasLow && !isLow) logger.info(fields, 'memory recovered: new keys and leases are allowed again')
  }

  /** Calls `listener` if this node is a learner that cannot hold the index, and must stop before it is killed. */
  onFailure(listener: (error: ConfigurationError) => void): void {
    this.#failed = listener
  }

  #checkLearner(ownIndexBytes: number): void {
    const { id, isVoter, peers } = this.#deps
    const { limitBytes } = this.status
    const budgetBytes = indexBudgetsFor(this.#ownLimitBytes).totalBytes
    // A learner of about the voters' size fills up with them, and they then stop the writes.
    if (budgetBytes >= RESUME_RATIO * indexBudgetsFor(limitBytes).totalBytes) return
    // Loading a snapshot could get this node killed before its own index shows the size.
    const announced = peers().flatMap((peer) =>
      peer.connected && isVoter(peer.id) ? [peer.indexBytes ?? 0] : [],
    )
    const indexBytes = Math.max(ownIndexBytes, Math.min(...announced))
    if (indexBytes < budgetBytes) return
    const ofVoters = limitBytes === Infinity ? '' : ` (${formatMebibytes(limitBytes)})`
    this.#failed?.(
      new ConfigurationError(
        `The learner ${id} ${describeShortfall(this.#ownLimitBytes, indexBytes, limitBytes)}. ` +
          `Restart it with a higher --memory or container limit, preferably that of the voters${ofVoters}.`,
      ),
    )
  }

  /** A learner that reaches no voter can only go by its own limit. */
  #smallestVoter(): [NodeId, limitBytes: number] {
    const { id, isVoter, peers } = this.#deps
    let smallest: [NodeId, number] | undefined = isVoter(id) ? [id, this.#ownLimitBytes] : undefined
    for (const { id: peer, connected, memoryBytes } of peers()) {
      const bytes = memoryBytes || Infinity
      if (connected && isVoter(peer) && (smallest === undefined || bytes < smallest[1]))
        smallest = [peer, bytes]
    }
    return smallest ?? [id, this.#ownLimitBytes]
  }

  /**
   * Returns the error for a write that needs space, or undefined if it is allowed.
   *
   * @param operation undefined for a standby's copy of its source's changes. Those may use the room for history, because the
   *   source stops a little later than the standby, and the deletes that free memory come after them.
   */
  refusal(operation: Operation | undefined): ErrorDetail | undefined {
    const { isLow, node, limitBytes } = this.status
    if (!isLow) return undefined
    const isSafe = !this.#isFull && (operation === undefined || this.#fits(operation))
    return isSafe ? undefined : lowMemory(node, limitBytes, this.#isFull)
  }

  #fits(operation: Operation): boolean {
    const isNewKey = (key: Uint8Array): boolean => this.#isNewKey(key)
    if (!growsIndex(operation, isNewKey)) return true
    const use = reserveUseOf(operation, isNewKey)
    return use !== undefined && this.#hasReserveFor(use)
  }

  #hasReserveFor(use: ReserveUse): boolean {
    const { liveBytes, nominalBytes } = this.#deps.state.machine.indexUsage
    const { historyBytes, reserveBytes, totalBytes } = indexBudgetsFor(this.status.limitBytes)
    // After a restart, the records of jobs look like data, and the reserve begins beyond them. So jobs have a fixed end too.
    if (use === 'job' && liveBytes >= totalBytes - historyBytes - reserveBytes) return false
    return nominalBytes - this.#dataBytes < RESERVE_SHARES[use] * reserveBytes
  }

  /** Uses only the index, because `get` would read the value from disk. */
  #isNewKey(key: Uint8Array): boolean {
    const [next] = this.#deps.state.machine.keysFrom(key, 1)
    return next === undefined || Buffer.compare(next, key) !== 0
  }
}

/**
 * Says what a node with this limit lacks, if making it a voter would cause new keys to be refused.
 *
 * @param status with the current voters. Undefined if their memory is not guarded
 */
export function voterShortfall(
  limitBytes: number,
  index: IndexSize,
  status: MemoryStatus | undefined,
): string | undefined {
  if (status?.isLow || usedRatioOf(index, limitBytes) < 1) return undefined
  return describeShortfall(limitBytes, index.totalBytes, status?.limitBytes)
}

function usedRatioOf({ liveBytes, totalBytes }: IndexSize, limitBytes: number): number {
  const budgets = indexBudgetsFor(limitBytes)
  return Math.max(liveBytes / budgets.liveBytes, totalBytes / budgets.totalBytes)
}

/** Names a limit that also leaves the usual room for history. That of the voters is always enough. */
function describeShortfall(limitBytes: number, indexBytes: number, ofVotersBytes = Infinity): string {
  let neededBytes = ADVICE_STEP_BYTES
  while (indexBudgetsFor(neededBytes).liveBytes <= indexBytes) neededBytes += ADVICE_STEP_BYTES
  const needed = Math.ceil(Math.min(neededBytes, ofVotersBytes) / MIB)
  return `has ${formatMebibytes(limitBytes)} of memory, but needs ${needed} MiB for the cluster's keys`
}
