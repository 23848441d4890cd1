import { type ErrorDetail, refusal } from '../wire/error-detail.ts'
import type { KeyRange } from '../wire/range.ts'

/** A watch counts once more for each of this many bytes in the bounds of its range. */
const KEY_BYTES_PER_WATCH = 512
/** Up to this share of the limit, it does not matter who has the watches. */
const OPEN_SHARE = 0.75
/** Beyond that share, a connection may have one watch for each of this many that are still free. */
const FREE_PER_WATCH = 128

/** Limits the watches of a node. The last quarter is kept for connections that have few. */
export class WatchQuota {
  readonly #max: number
  readonly #byConnection = new Map<unknown, number>()
  #total = 0

  constructor(max: number) {
    this.#max = max
  }

  /** The reason why a connection may not add a watch; undefined if it may. */
  refusalOf(connection: unknown, range: KeyRange): ErrorDetail | undefined {
    const total = this.#total + weightOf(range)
    if (total <= this.#max * OPEN_SHARE) return undefined
    const own = this.#byConnection.get(connection) ?? 0
    if ((own + weightOf(range) - 1) * FREE_PER_WATCH <= this.#max - total) return undefined
    const counts = `this node has ${this.#total} (limit ${this.#max}), and this connection has ${own}`
    return refusal('RESOURCE_EXHAUSTED', `too many watches: ${counts}`)
  }

  /** @param sign 1 for a watch that opens, -1 for one that closes */
  count(connection: unknown, range: KeyRange, sign: 1 | -1): void {
    const change = sign * weightOf(range)
    const own = (this.#byConnection.get(connection) ?? 0) + change
    this.#total += change
    if (own === 0) this.#byConnection.delete(connection)
    else this.#byConnection.set(connection, own)
  }
}

function weightOf({ from, to }: KeyRange): number {
  return 1 + Math.floor((from.length + (to?.length ?? 0)) / KEY_BYTES_PER_WATCH)
}
