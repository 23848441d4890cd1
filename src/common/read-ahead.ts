/**
 * Requests the next item while the caller processes the current one. An error is thrown in its turn. Leaving the loop
 * does not wait for the pending item: the source is closed once that has arrived.
 */
export async function* readAhead<Item>(items: AsyncIterable<Item>): AsyncGenerator<Item> {
  const iterator = items[Symbol.asyncIterator]()
  try {
    for (let current = await iterator.next(); !current.done;) {
      const next = forLater(iterator.next())
      yield current.value
      current = await next
    }
  } finally {
    iterator.return?.().catch(() => {})
  }
}

/** Marks a promise that is awaited later or never, so that its rejection does not count as unhandled. */
export function forLater<Result>(promise: Promise<Result>): Promise<Result> {
  promise.catch(() => {})
  return promise
}
