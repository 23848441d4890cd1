/** One step of a transaction, in Maelstrom's format: a list read or an append. Null is an empty list. */
export type Operation =
  | readonly [type: 'r', key: number, list: readonly number[] | null]
  | readonly [type: 'append', key: number, value: number]

/** What a client requested, what it read, and when. Appended values are unique per key. */
export interface Transaction {
  readonly client: string
  readonly operations: readonly Operation[]
  /** `unknown` means that it may or may not have happened, and its reads carry no information. */
  readonly outcome: 'ok' | 'failed' | 'unknown'
  readonly call: number
  /** Infinity if the outcome is unknown. */
  readonly return: number
}

/** A reason why a history is not strictly serializable. */
export interface Anomaly {
  readonly name: string
  /** Refers to transactions by their index in the history, such as T7. */
  readonly explanation: string
  /** The indexes of the transactions involved. */
  readonly transactions: readonly number[]
}

/** Longer lists show only their last values. */
const MAX_VALUES = 10

export function formatList(list: readonly number[]): string {
  return `[${list.length > MAX_VALUES ? '… ' : ''}${list.slice(-MAX_VALUES).join(' ')}]`
}

export function formatTransaction({ client, operations, outcome }: Transaction): string {
  const told = operations.map(([type, key, value]) =>
    type === 'append'
      ? `append ${value} to ${key}`
      : outcome === 'ok'
        ? `read ${key}: ${formatList(value ?? [])}`
        : `read ${key}`,
  )
  return `${client}, ${outcome}: ${told.join(', ')}`
}
