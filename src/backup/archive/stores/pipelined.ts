/**
 * Runs a request for each item, up to `maxInFlight` at a time, and yields the results in order. The window starts at
 * one and doubles with each result, so a reader that stops early wastes little. A failure is thrown in its turn, and no
 * request outlives the generator.
 */
export async function* pipelined<Item, Result>(
  items: Iterable<Item> | AsyncIterable<Item>,
  maxInFlight: number,
  request: (item: Item) => Promise<Result>,
): AsyncGenerator<Result, undefined> {
  const pending: Promise<Result>[] = []
  let window = 1
  try {
    for await (const item of items) {
      const result = request(item)
      result.catch(() => {})
      if (pending.push(result) < window) continue
      yield await pending.shift()!
      window = Math.min(2 * window, Math.floor(maxInFlight))
    }
    while (pending.length > 0) yield await pending.shift()!
  } finally {
    await Promise.allSettled(pending)
  }
}
