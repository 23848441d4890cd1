import type { Store } from '../../replica/store.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import type { ReadRequest } from '../../wire/reads.ts'
import type { CommandResult, KeyEntry, Operation } from '../../wire/types.ts'
import { canonicalJson, JsonError, type Json } from './json.ts'
import { MalformedRequest, type Body } from './protocol.ts'

/**
 * The ways to read. `index`: confirmed by a majority (§6.4). `log`: as an entry of the log. `local`: from the entries
 * that the asked node has applied, which is not linearizable.
 */
export type Reads = 'index' | 'log' | 'local'
export const READS: readonly Reads[] = Object.freeze(['index', 'log', 'local'])

/** Receives the result of a request. Exactly one of the two is called, once. */
export interface Reply {
  answer(body: Body): void
  fail(detail: ErrorDetail): void
}

/** A valid request for the store. */
export interface StoreRequest {
  /** True if it changes nothing. Then it may be executed twice. */
  readonly isRead: boolean
  /** Runs it on the store of this node. */
  readonly execute: (store: Store, reads: Reads, reply: Reply) => void
}

/** Reads keys, all at the same moment. `found` gets their entries in the same order. */
export function read(
  store: Store,
  keys: readonly Uint8Array[],
  consistency: ReadRequest['consistency'],
  reply: Reply,
  found: (entries: readonly (KeyEntry | undefined)[]) => void,
): void {
  store.read({
    body: { keys, consistency, revision: 0 },
    succeed: ({ entries }) => found([...entries]),
    fail: (detail) => reply.fail(detail),
  })
}

/** Writes through the log. `written` gets the result. */
export function write(
  store: Store,
  operation: Operation,
  reply: Reply,
  written: (result: CommandResult) => void,
): void {
  const command = { session: 0, sequence: 0, firstUnacked: 0, operation }
  store.write(command, { succeed: written, fail: (detail) => reply.fail(detail) })
}

/** The bytes that stand for a value. Throws a MalformedRequest, in which `name` is the value's name. */
export function jsonBytes(name: string, value: Json): Uint8Array {
  try {
    return Buffer.from(canonicalJson(value))
  } catch (error) {
    if (!(error instanceof JsonError)) throw error
    throw new MalformedRequest(`"${name}" cannot be stored: ${error.message}`)
  }
}
