import type { Store } from '../../replica/store.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import type { ReadRequest } from '../../wire/keys/reads.ts'
import type { CommandResult, KeyEntry, Operation } from '../../wire/types.ts'
import { canonicalJson, JsonError, type Json } from './json.ts'
import { MalformedRequest, type Body } from './protocol.ts'

/**
 * The read modes. `index`: confirmed by a majority (§6.4). `log`: through a log entry. `local`: from the entries that
 * the receiving node has applied, which is not linearizable.
 */
export type ReadMode = 'index' | 'log' | 'local'
export const READ_MODES: readonly ReadMode[] = Object.freeze(['index', 'log', 'local'])

/** Receives the result of a request. Exactly one of the two methods is called, once. */
export interface Reply {
  respond(body: Body): void
  fail(detail: ErrorDetail): void
}

/** A validated store request. */
export interface StoreRequest {
  /** True if it changes nothing, and so is safe to execute twice. */
  readonly isRead: boolean
  /** Executes the request against this node's store. */
  readonly execute: (store: Store, reads: ReadMode, reply: Reply) => void
}

/** Reads keys atomically. `onEntries` receives their entries in the same order. */
export function read(
  store: Store,
  keys: readonly Uint8Array[],
  consistency: ReadRequest['consistency'],
  reply: Reply,
  onEntries: (entries: readonly (KeyEntry | undefined)[]) => void,
): void {
  store.read({
    body: { keys, consistency, revision: 0 },
    succeed: ({ entries }) => onEntries([...entries]),
    fail: (detail) => reply.fail(detail),
  })
}

/** Writes through the log. `onResult` receives the result. */
export function write(
  store: Store,
  operation: Operation,
  reply: Reply,
  onResult: (result: CommandResult) => void,
): void {
  const command = { session: 0, sequence: 0, firstUnacked: 0, operation }
  store.write(command, { succeed: onResult, fail: (detail) => reply.fail(detail) })
}

/** Encodes a value as canonical JSON. Throws MalformedRequest, mentioning `name`, if it cannot be stored. */
export function jsonBytes(name: string, value: Json): Uint8Array {
  try {
    return Buffer.from(canonicalJson(value))
  } catch (error) {
    if (!(error instanceof JsonError)) throw error
    throw new MalformedRequest(`"${name}" cannot be stored: ${error.message}`)
  }
}
