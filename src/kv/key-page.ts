/** Counting this for each key covers its encoding, and bounds the number of keys that one page sorts. */
const KEY_OVERHEAD_BYTES = 100

/** Some keys in order, and whether others follow them. */
export interface KeyPage {
  readonly keys: readonly Uint8Array[]
  readonly more: boolean
}

/**
 * Selects the first keys after `after` among unordered cells. Sorting all keys of a large lease for each page would block
 * the node, so this keeps at most two pages of candidates, and skips every key that cannot be among the first anymore.
 */
export function keyPageOf(
  space: { key(cell: number): Buffer; compare(cell: number, key: Uint8Array): number },
  cells: readonly number[],
  after: Uint8Array,
  maxBytes: number,
): KeyPage {
  const keys: Buffer[] = []
  let bytes = 0
  /** The lowest key that did not fit. */
  let end: Buffer | undefined
  const trim = (): void => {
    keys.sort((a, b) => a.compare(b))
    while (bytes > maxBytes && keys.length > 1) {
      end = keys.pop()!
      bytes -= end.length + KEY_OVERHEAD_BYTES
    }
  }
  // Keys are often attached in ascending order, and then nearly all can be skipped.
  for (const cell of cells.toReversed()) {
    if (space.compare(cell, after) <= 0 || (end !== undefined && space.compare(cell, end) > 0)) continue
    const key = space.key(cell)
    keys.push(key)
    bytes += key.length + KEY_OVERHEAD_BYTES
    if (bytes > 2 * maxBytes) trim()
  }
  trim()
  return { keys, more: end !== undefined }
}
