import type { Transaction } from './history.ts'

/** A read of a list. Transactions are identified by their index in the history. */
export interface Read {
  readonly by: number
  readonly list: readonly number[]
  /** The values that the same transaction had appended to the list before. */
  readonly own: readonly number[]
}

/** The append of one value. */
export interface Append {
  readonly by: number
  /** The value that the same transaction appends next to the same list. */
  next: number | undefined
}

/** Everything that happened to one key. */
export interface List {
  readonly key: number
  /** By value. */
  readonly appends: Map<number, Append>
  readonly reads: Read[]
  /**
   * The longest read. Lists are append-only, so it gives the order of the values, and every other read is a prefix of
   * it.
   */
  order: readonly number[]
}

/** Groups the history by key. */
export function listsOf(history: readonly Transaction[]): readonly List[] {
  const lists = new Map<number, List>()
  history.forEach(({ operations, outcome }, by) => {
    const appended = new Map<number, readonly number[]>()
    for (const [type, key, value] of operations) {
      const list: List = lists.get(key) ?? { key, appends: new Map(), reads: [], order: [] }
      lists.set(key, list)
      const own = appended.get(key) ?? []
      if (type === 'append') {
        const last = list.appends.get(own.at(-1) ?? NaN)
        if (last !== undefined) last.next = value
        list.appends.set(value, { by, next: undefined })
        appended.set(key, [...own, value])
      } else if (outcome === 'ok') {
        const read = { by, list: value ?? [], own }
        list.reads.push(read)
        if (read.list.length > list.order.length) list.order = read.list
      }
    }
  })
  return [...lists.values()]
}
