/**
 * Minimizes a failing input by removing every item, or group of items, that is not needed for the failure.
 * @param fails whether the failure occurs with these items
 */
export async function fewest<T>(
  items: readonly T[],
  fails: (items: readonly T[]) => Promise<boolean>,
): Promise<readonly T[]> {
  let best = items
  for (let size = Math.ceil(best.length / 2); size >= 1; size = size === 1 ? 0 : Math.ceil(size / 2)) {
    for (let from = 0; from < best.length;) {
      const fewer = best.filter((_, place) => place < from || place >= from + size)
      if (await fails(fewer)) best = fewer
      else from += size
    }
  }
  return best
}
