import type { Logger } from 'pino'
import { indexBudgetsFor } from '../../config/memory.ts'
import type { Operation, StateMachine } from '../../kv/types.ts'
import type { NodeId } from '../../raft/types.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import type { Step } from '../../wire/types.ts'
import { lowMemory } from '../refusals.ts'

/** The share of the budget at which the node warns. */
const WARNING_RATIO = 0.8

/** A state ends at this share of the level at which it began, so that a node at its limit does not switch back and forth. */
const RESUME_RATIO = 0.95

export interface MemoryGaugeParts {
  readonly id: NodeId
  readonly state: { readonly machine: Pick<StateMachine, 'indexUsage' | 'keysFrom'> }
  /** The other members, with their memory limits in bytes; 0 or undefined if unknown. */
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
  /** At 1, writes that grow the index are refused. */
  readonly usedRatio: number
  readonly isLow: boolean
}

/**
 * Compares the index with the memory that the members have for it, for `SpaceGuard`. The index is the part of a node that
 * grows with the data. It is counted rather than measured: the resident size includes mapped files and garbage, and does not
 * fall after deletes.
 *
 * Every member has the same index, so each needs to know only the limits of the others. Unlike with disks, the smallest member
 * decides even if it is a minority: nothing but writes fills its memory, and once killed it could not start again.
 */
export class MemoryGauge {
  readonly #parts: MemoryGaugeParts
  readonly #ownBytes: number
  status: MemoryStatus
  /** True if history has used up its reserve, so that overwrites are not safe either. */
  #isFull = false
  #hasWarned = false

  /** @param limitBytes this node's memory limit; Infinity if it is unknown */
  constructor(parts: MemoryGaugeParts, limitBytes: number) {
    this.#parts = parts
    this.#ownBytes = limitBytes
    this.status = { node: parts.id, limitBytes, usedRatio: 0, isLow: false }
  }

  /** Updates `status`. */
  check(): void {
    const { id, logger, peers, state } = this.#parts
    let [node, limitBytes] = [id, this.#ownBytes]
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

  /** The refusal of a write that takes space; undefined if it is allowed. Without an operation, it counts as adding keys. */
  refusal(operation: Operation | undefined): ErrorDetail | undefined {
    const { isLow, node, limitBytes } = this.status
    if (!isLow) return undefined
    const isSafe = !this.#isFull && operation !== undefined && !this.#grows(operation)
    return isSafe ? undefined : lowMemory(node, limitBytes, this.#isFull)
  }

  /** True if an operation may add a key or a lease. Both branches of a transaction count. */
  #grows(operation: Operation | Step): boolean {
    switch (operation.type) {
      case 'put':
      case 'cas':
        return this.#isNew(operation.key)
      case 'putMany':
        return operation.puts.some(({ key }) => this.#isNew(key))
      case 'transaction':
        return [...operation.then, ...operation.otherwise].some((step) => this.#grows(step))
      default:
        return operation.type === 'grantLease'
    }
  }

  /** Uses only the index: `get` would read the value from disk. */
  #isNew(key: Uint8Array): boolean {
    const [next] = this.#parts.state.machine.keysFrom(key, 1)
    return next === undefined || Buffer.compare(next, key) !== 0
  }
}
