/** A part of a transaction, as Maelstrom writes it: it reads a list, or appends a value to one. Null is an empty list. */
export type Operation =
  | readonly [type: 'r', key: number, list: readonly number[] | null]
  | readonly [type: 'append', key: number, value: number]

/** What a client asked, what it read, and when. Nobody else appends the same value to the same key. */
export interface Transaction {
  readonly client: string
  readonly operations: readonly Operation[]
  /** `unknown`: it may have happened or not, and its reads say nothing. */
  readonly outcome: 'ok' | 'failed' | 'unknown'
  readonly call: number
  /** Infinity if the outcome is unknown. */
  readonly return: number
}

/** A reason why a history is not strictly serializable. */
export interface Anomaly {
  readonly name: string
  /** In words. A transaction is called by its place in the history, such as T7. */
  readonly explanation: string
  /** The places of the transactions that are named. */
  readonly transactions: readonly number[]
}

/** Of a longer list, only the end is told. */
const MOST_VALUES = 10

/** A list in words. */
export function tellList(list: readonly number[]): string {
  return `[${list.length > MOST_VALUES ? '… ' : ''}${list.slice(-MOST_VALUES).join(' ')}]`
}

/** A transaction in words. */
export function tell({ client, operations, outcome }: Transaction): string {
  const told = operations.map(([type, key, value]) =>
    type === 'append'
      ? `append ${value} to ${key}`
      : outcome === 'ok'
        ? `read ${key}: ${tellList(value ?? [])}`
        : `read ${key}`,
  )
  return `${client}, ${outcome}: ${told.join(', ')}`
}
