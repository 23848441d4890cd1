import type { AllFields } from '../../common/all-fields.ts'
import type { StateMachine } from '../../kv/types.ts'
import type { PutOperation } from '../../wire/commands/put.ts'
import type { PendingWrite } from '../pending.ts'

/** Heavy writes are appended while the weight of those ahead of them is below this many slices of work. */
const MAX_WEIGHT = 2

/** A write that takes less than this share of a slice of work is never held back. */
const MIN_WEIGHT = 1 / 128

/** Sets the weight of a write, unless it is light. */
export function weigh(write: PendingWrite, machine: Pick<StateMachine, 'weightOf'>): void {
  const { operation } = write
  if (operation === undefined) return
  if (operation.type === 'put') {
    const put: AllFields<PutOperation, 'key' | 'lease' | 'previous' | 'ttlMs' | 'type' | 'value'> = operation
    if (!put.previous) return
  }
  const weight = machine.weightOf(operation)
  if (weight >= MIN_WEIGHT) write.weight = Math.min(weight, MAX_WEIGHT)
}

/**
 * Defers heavy writes, and the later writes of their sessions, while too much work is queued or in the log. Log order is
 * fixed, so a read or a small write would otherwise wait for all of them.
 */
export class WeightGate {
  deferredBytes = 0
  deferred: PendingWrite[] = []
  /** The number of deferred writes of each session. */
  readonly #sessions = new Map<number, number>()
  /** The total weight of the writes that are queued or in the log, and the number that have any. */
  #weight = 0
  #weighted = 0

  /** Keeps the write and returns true, unless it may be queued now. */
  defer(write: PendingWrite): boolean {
    const { session, weight } = write
    const isBehind = this.deferred.length > 0 && (weight !== undefined || this.#sessions.has(session!))
    if (!isBehind && (weight === undefined || this.#weight < MAX_WEIGHT)) return false
    this.deferred.push(write)
    this.#count(write, 1)
    return true
  }

  /** Removes the oldest deferred write, if there is room for it by now. */
  takeNext(): PendingWrite | undefined {
    const [write] = this.deferred
    if (write === undefined || (write.weight !== undefined && this.#weight >= MAX_WEIGHT)) return undefined
    this.deferred.shift()
    this.#count(write, -1)
    return write
  }

  /** Removes deferred writes, whether or not there is room. */
  takeAll(matches: (write: PendingWrite) => boolean = () => true): PendingWrite[] {
    const taken = this.deferred.filter(matches)
    this.deferred = this.deferred.filter((write) => !matches(write))
    for (const write of taken) this.#count(write, -1)
    return taken
  }

  /** Call when a write is queued. */
  charge({ weight }: PendingWrite): void {
    if (weight === undefined) return
    this.#weight += weight
    this.#weighted++
  }

  /** Call when that write has been applied, or has failed. */
  release({ weight }: PendingWrite): void {
    // Rounding errors must not add up.
    if (weight !== undefined) this.#weight = --this.#weighted === 0 ? 0 : this.#weight - weight
  }

  #count({ data, session }: PendingWrite, change: 1 | -1): void {
    this.deferredBytes += change * data.length
    if (session === undefined) return
    const count = (this.#sessions.get(session) ?? 0) + change
    if (count === 0) this.#sessions.delete(session)
    else this.#sessions.set(session, count)
  }
}
