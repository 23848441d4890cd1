import { fastKeys } from '../../../wire/exchange/fast-writes.ts'
import type { Command } from '../../../wire/types.ts'

/**
 * A write that returns no result. It must be durable before it is acknowledged, but need not be ordered in the log
 * yet.
 */
export interface FastWrite {
  readonly session: number
  readonly sequence: number
  /** The keys that it modifies, as latin1 strings, which sort in byte order. */
  readonly keys: readonly string[]
  /** The encoded Command. */
  readonly data: Uint8Array
}

/**
 * Interprets a command as a fast write. Returns undefined if it must take the normal path.
 *
 * @param data the encoded command
 */
export function fastWriteOf(command: Command, data: Uint8Array): FastWrite | undefined {
  const { session, sequence, operation } = command
  if (!command.fast || session === 0) return undefined
  const keys = fastKeys(operation)
  return keys === undefined ? undefined : { session, sequence, keys, data }
}
