import { type ErrorDetail, refusal } from '../wire/errors/error-detail.ts'
import type { KeyRange } from '../wire/keys/range.ts'

/** A watch counts as one extra watch for every this many bytes in its range bounds. */
const KEY_BYTES_PER_WATCH = 512
/** Up to this fraction of the limit, there is no per-connection limit. */
const UNRESERVED_FRACTION = 0.75
/** Beyond that fraction, a connection may have one watch for every this many free slots. */
const FREE_PER_WATCH = 128

/** Limits the number of watches on a node. The last quarter is reserved for connections that have few. */
export class WatchQuota {
  readonly #max: number
  readonly #byConnection = new Map<unknown, number>()
  #total = 0

  constructor(max: number) {
    this.#max = max
  }

  /** Returns why a connection may not add a watch, or undefined if it may. */
  refusalOf(connection: unknown, range: KeyRange): ErrorDetail | undefined {
    const total = this.#total + weightOf(range)
    if (total <= this.#max * UNRESERVED_FRACTION) return undefined
    const connectionTotal = this.#byConnection.get(connection) ?? 0
    if ((connectionTotal + weightOf(range) - 1) * FREE_PER_WATCH <= this.#max - total) return undefined
    const counts = `this node has ${this.#total} (limit ${this.#max}), and this connection has ${connectionTotal}`
    return refusal('RESOURCE_EXHAUSTED', `too many watches: ${counts}`)
  }

  /** @param sign 1 when a watch opens, -1 when it closes */
  count(connection: unknown, range: KeyRange, sign: 1 | -1): void {
    const change = sign * weightOf(range)
    const connectionTotal = (this.#byConnection.get(connection) ?? 0) + change
    this.#total += change
    if (connectionTotal === 0) this.#byConnection.delete(connection)
    else this.#byConnection.set(connection, connectionTotal)
  }
}

function weightOf({ from, to }: KeyRange): number {
  return 1 + Math.floor((from.length + (to?.length ?? 0)) / KEY_BYTES_PER_WATCH)
}
