/** An async iterable that ends by itself. */
export interface Listing<Item> extends AsyncIterable<Item> {
  /** Reads all items into memory. */
  toArray(): Promise<Item[]>
}

/**
 * A `Listing` for callers, but a plain iterable for test doubles. `Use` is `never` in a call, `unknown` in `ReturnType`,
 * and `any` when TypeScript compares a double with an overloaded method. That is why a method declares its signature twice.
 * If the two differed, a generator that replaces it would get no contextual type for what it yields.
 */
export type ListingFor<Item, Use> = unknown extends Use ? AsyncIterable<Item> : Listing<Item>

/** Adds `toArray` to the iterable itself, so that a generator keeps `next` and `return`. */
export function listingOf<Item>(items: AsyncIterable<Item>): Listing<Item> {
  return Object.assign(items, { toArray: () => collect(items) })
}

/** Node.js 20 has no `Array.fromAsync`. */
export async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const array: Item[] = []
  for await (const item of items) array.push(item)
  return array
}
