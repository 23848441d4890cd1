import type { Codec, MessageType } from '../encoding/codec.ts'
import type { Level } from '../feature-level.ts'
import type { KeyRange } from '../keys/range.ts'
import type { CommandResult } from '../keys/results.ts'
import type { CommandOf } from '../unary/header.ts'

/**
 * What clients and nodes both know about a command. The rest is in kv/commands, which a client must not import.
 *
 * No property is optional, so that a new command cannot skip a rule. Keep them in this order: V8 reads objects of one
 * shape faster.
 */
export interface CommandDefinition<O, Method extends string> {
  /** Its field number in Command of kv.proto. */
  readonly field: number
  readonly level: Level
  /** Its form in the log. */
  readonly encoding: MessageType<O>
  /** Its unary method in balsa.v1.Kv. */
  readonly method: Method
  readonly request: Codec<CommandOf<O>>
  readonly response: Codec<Partial<CommandResult>, CommandResult>
  /** The name under which the library's hooks see it. */
  readonly hookName: string
  readonly adminOnly: boolean
  /**
   * True for an unconditional write of values. A session records the rejection of one by a quota, which makes it final.
   * Must be true for a command that puts keys and may be fast.
   */
  readonly isPlainPut: boolean
  /** True if the response is a plain acknowledgment. Other responses depend on the write's position in the log. */
  readonly mayBeFast: (operation: O) => boolean
  /** An upper bound on its size, apart from the numbers and tags that the client allows for in every request. */
  readonly requestBytes: (operation: O) => number
  /** Reports all that it may do. Permissions, size limits, the disk and memory guards and hot keys follow from this. */
  readonly visit: (operation: O, visitor: KeyVisitor) => void
}

/** Receives the possible effects of an operation. */
export interface KeyVisitor {
  /** The response reveals something about the key's value. */
  read(key: Uint8Array): void
  readRange(range: KeyRange): void
  /** @param valueBytes the size of the value in the request */
  put(key: Uint8Array, valueBytes: number): void
  delete(key: Uint8Array): void
  deleteRange(range: KeyRange): void
  grantLease(): void
  /** Deletes the lease's keys. */
  revokeLease(lease: bigint): void
  /** Attaches a key to a lease under etcd's rules, which require permission for one of the lease's keys. */
  shareLease(lease: bigint): void
}

/** A base for the rules that only concern single keys that are written, and new leases. */
export class WriteVisitor implements Omit<KeyVisitor, 'put' | 'delete' | 'grantLease'> {
  read(): void {}
  readRange(): void {}
  deleteRange(): void {}
  revokeLease(): void {}
  shareLease(): void {}
}

/** Each response carries only the fields of a CommandResult that it needs. */
export type ResponseWith<Field extends keyof CommandResult> = Codec<Pick<CommandResult, Field>>

/** An upper bound on the wire overhead of a key or a pair, in bytes. */
export const ITEM_OVERHEAD = 16
