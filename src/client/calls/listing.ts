/** An async iterable that ends by itself. */
export interface Listing<Item> extends AsyncIterable<Item> {
  /**
   * Reads all items into memory. Annotate the result: `const jobs: JobInfo[] = await client.jobs('').toArray()`.
   *
   * It is always present, as `() => Promise<Item[]>`. It is declared as optional so that any async iterable can stand in
   * for a listing, and as `any` so that it can be called without a check.
   */
  // oxlint-disable-next-line typescript/no-explicit-any
  readonly toArray?: any
}

/** Adds `toArray` to the iterable itself, so that a generator keeps `next` and `return`. */
export function listingOf<Item>(items: AsyncIterable<Item>): Listing<Item> {
  return Object.assign(items, { toArray: () => Array.fromAsync(items) })
}
