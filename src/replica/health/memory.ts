import type { Logger } from 'pino'
import { indexBudgetsFor } from '../../config/memory.ts'
import type { Operation, StateMachine } from '../../kv/types.ts'
import type { NodeId } from '../../raft/types.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import type { Step } from '../../wire/types.ts'
import { lowMemory } from '../refusals.ts'

/** The fraction of the budget at which the node warns. */
const WARNING_RATIO = 0.8

/**
 * A condition clears at this fraction of the level that triggered it, so that a node near its limit does not flap.
 */
const RESUME_RATIO = 0.95

export interface MemoryGaugeDeps {
  readonly id: NodeId
  readonly state: { readonly machine: Pick<StateMachine, 'indexUsage' | 'keysFrom'> }
  /** The other members, with their memory limits in bytes (0 or undefined if unknown). */
  readonly peers: () => readonly {
    readonly id: NodeId
    readonly connected: boolean
    readonly memoryBytes?: number | undefined
  }[]
  readonly logger: Pick<Logger, 'info' | 'warn'>
}

/** How much of its memory budget the index uses. */
export interface MemoryStatus {
  /** The connected member with the least memory, and its limit in bytes. */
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
 * member decides even if it is in the minority: only writes fill its memory, and once killed it could not restart.
 */
export class MemoryGauge {
  readonly #deps: MemoryGaugeDeps
  readonly #ownLimitBytes: number
  status: MemoryStatus
  /** True if history has used up its reserve, so that even overwrites are unsafe. */
  #isFull = false
  #hasWarned = false

  /** @param limitBytes this node's memory limit, or Infinity if unknown */
  constructor(deps: MemoryGaugeDeps, limitBytes: number) {
    this.#deps = deps
    this.#ownLimitBytes = limitBytes
    this.status = { node: deps.id, limitBytes, usedRatio: 0, isLow: false }
  }

  /** Updates `status`. */
  check(): void {
    const { id, logger, peers, state } = this.#deps
    let [node, limitBytes] = [id, this.#ownLimitBytes]
    for (const { id: peer, connected, memoryBytes } of peers())
      if (connected && memoryBytes && memoryBytes < limitBytes) [node, limitBytes] = [peer, memoryBytes]
    const budgets = indexBudgetsFor(limitBytes)
    const { liveBytes, totalBytes } = state.machine.indexUsage
    const totalRatio = totalBytes / budgets.totalBytes
    const usedRatio = Math.max(liveBytes / budgets.liveBytes, totalRatio)
    const wasLow = this.status.isLow
    const isLow = usedRatio >= (wasLow ? RESUME_RATIO : 1)
    this.#isFull = totalRatio >= (this.#isFull ? RESUME_RATIO : 1)
    this.status = { node, limitBytes, usedRatio, isLow }

    const fields = { member: node, limitBytes, liveBytes, totalBytes }
    const hadWarned = this.#hasWarned
    this.#hasWarned = usedRatio >= WARNING_RATIO * (hadWarned ? RESUME_RATIO : 1)
    if (this.#hasWarned && !hadWarned)
      logger.warn(fields, 'memory is filling up: new keys will soon be refused. Delete keys or add memory')
    if (isLow && !wasLow) logger.warn(fields, 'low on memory: new keys and leases are refused')
    if (wasLow && !isLow) logger.info(fields, 'memory recovered: new keys and leases are allowed again')
  }

  /**
   * Returns the error for a write that needs space, or undefined if it is allowed. Without an operation, it is
   * assumed to add keys.
   */
  refusal(operation: Operation | undefined): ErrorDetail | undefined {
    const { isLow, node, limitBytes } = this.status
    if (!isLow) return undefined
    const isSafe = !this.#isFull && operation !== undefined && !this.#growsIndex(operation)
    return isSafe ? undefined : lowMemory(node, limitBytes, this.#isFull)
  }

  /** True if an operation may add a key or a lease. Both branches of a transaction count. */
  #growsIndex(operation: Operation | Step): boolean {
    switch (operation.type) {
      case 'put':
      case 'cas':
        return this.#isNewKey(operation.key)
      case 'putMany':
        return operation.puts.some(({ key }) => this.#isNewKey(key))
      case 'transaction':
        return [...operation.then, ...operation.otherwise].some((step) => this.#growsIndex(step))
      default:
        return operation.type === 'grantLease'
    }
  }

  /** Uses only the index, because `get` would read the value from disk. */
  #isNewKey(key: Uint8Array): boolean {
    const [next] = this.#deps.state.machine.keysFrom(key, 1)
    return next === undefined || Buffer.compare(next, key) !== 0
  }
}
