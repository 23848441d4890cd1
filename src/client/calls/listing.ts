/** An async iterable that ends by itself. */
export interface Listing<Item> extends AsyncIterable<Item> {
  /** Reads all items into memory. */
  toArray(): Promise<Item[]>
}

export function listingOf<Item>(iterate: () => AsyncIterator<Item>): Listing<Item> {
  const items = { [Symbol.asyncIterator]: iterate }
  return { ...items, toArray: () => Array.fromAsync(items) }
}
