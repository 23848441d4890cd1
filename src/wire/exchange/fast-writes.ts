import type { AllFields } from '../../common/all-fields.ts'
import type { PutOperation } from '../commands/put.ts'
import { keyString } from '../keys/transaction.ts'
import type { Operation, Command } from '../types.ts'
import type { Term } from '../../raft/types.ts'
import { decodeCommand } from '../log/command.ts'
import {
  bytes,
  list,
  message,
  type MessageType,
  ownBytes,
  packed,
  uint,
  uintItem,
} from '../encoding/codec.ts'
import type { Writer } from '../encoding/protobuf.ts'
import { WriteVisitor } from '../commands/definition.ts'
import { definitionOf } from '../commands/table.ts'

/** The maximum size of a fast write. Votes carry every write that a node holds, so larger ones take the normal path. */
export const MAX_FAST_BYTES = 64 * 1024

/** See `CommandDefinition.mayBeFast`. */
export function mayBeFast(operation: Operation): boolean {
  return definitionOf(operation).mayBeFast(operation)
}

/** See `CommandDefinition.isPlainPut`. */
export function isPlainPut(operation: Operation): boolean {
  return definitionOf(operation).isPlainPut
}

/** Returns the keys that a write changes, as latin1 strings. Undefined if it cannot be a fast write. */
export function fastKeys(operation: Operation): string[] | undefined {
  if (!mayBeFast(operation)) return undefined
  // A new field may also have to be excluded in the `mayBeFast` of puts.
  if (operation.type === 'put') {
    const put: AllFields<PutOperation, 'key' | 'lease' | 'previous' | 'ttlMs' | 'type' | 'value'> = operation
    return [keyString(put.key)]
  }
  const changed = new ChangedKeys()
  definitionOf(operation).visit(operation, changed)
  return changed.keys
}

class ChangedKeys extends WriteVisitor {
  readonly keys: string[] = []

  put(key: Uint8Array): void {
    this.keys.push(keyString(key))
  }

  delete(key: Uint8Array): void {
    this.keys.push(keyString(key))
  }

  grantLease(): void {}
}

/** A write that a node holds for its leader, outside of the log. */
export interface HeldWrite {
  /** The term of that leader. */
  readonly term: Term
  /** An encoded Command. */
  readonly command: Uint8Array
}

/** Writes that were persisted together. */
export interface HeldRecord {
  /** Increases with each record on a node. */
  readonly id: number
  readonly writes: readonly HeldWrite[]
}

/** The changes to a node's records since the last disk write. */
export interface HeldChanges {
  readonly added: HeldRecord | undefined
  /** The ids of the records that are no longer needed. */
  readonly removed: readonly number[]
}

const heldWrite = message<HeldWrite>({ term: [1, uint], command: [2, ownBytes] })

/** The message HeldWrites of raft.proto. */
const heldWrites = message<{ readonly writes: readonly HeldWrite[] }>({
  writes: [1, list(heldWrite, 'writes')],
})

/** Encodes the writes of a record. */
export function encodeHeldWrites(writes: readonly HeldWrite[]): Uint8Array {
  return heldWrites.encode({ writes })
}

/** Decodes the writes of a record. The commands are copied. Throws a WireError. */
export function decodeHeldWrites(bytes: Uint8Array): readonly HeldWrite[] {
  return heldWrites.decode(bytes).writes
}

const recovery = message<{ readonly commands: readonly Uint8Array[] }>({
  commands: [1, list(bytes, 'commands')],
})

/** Encodes the data of a log entry of kind RECOVERY. The commands are copied unchanged. */
export function encodeRecovery(commands: readonly Uint8Array[]): Uint8Array {
  return recovery.encode({ commands })
}

/** Decodes the data of a log entry of kind RECOVERY. Keys and values are views. Throws a WireError. */
export function decodeRecovery(data: Uint8Array): Command[] {
  return recovery.decode(data).commands.map(decodeCommand)
}

/**
 * The conditions under which a node holds a fast write. The write is complete once enough nodes hold it under the
 * same conditions.
 */
export interface Holding {
  readonly term: number
  /** The index of the current configuration. */
  readonly configuration: number
  /** The checksum of the node's users, roles and limits. */
  readonly rights: number
  /** From the leader: the number of nodes that must hold the write, itself included. 0 from a follower. */
  readonly quorum: number
}

const NO_HOLDING: Holding = Object.freeze({ term: 0, configuration: 0, rights: 0, quorum: 0 })

/** The requests that a node holds under the same conditions, and those that it does not hold. */
export interface Holdings extends Holding {
  readonly held: readonly number[]
  readonly notHeld: readonly number[]
}

export const holdings: MessageType<Holdings> = message<Holdings>({
  term: [1, uint],
  configuration: [2, uint],
  quorum: [3, uint],
  held: [4, packed(uintItem, 'ids')],
  notHeld: [5, packed(uintItem, 'ids')],
  rights: [6, uint],
})

/** Collects a node's responses to fast writes, and writes them as Holdings messages of kv.proto. */
export class HoldingsWriter {
  readonly #field: number
  #holding = NO_HOLDING
  #held: number[] = []
  #notHeld: number[] = []

  /** @param field the field number to write the messages under */
  constructor(field: number) {
    this.#field = field
  }

  get empty(): boolean {
    return this.#held.length + this.#notHeld.length === 0
  }

  /** Records that this node holds a write. First flushes earlier writes if they were held under other conditions. */
  held(writer: Writer, id: number, holding: Holding): void {
    if (holding !== this.#holding) this.write(writer)
    this.#holding = holding
    this.#held.push(id)
  }

  notHeld(id: number): void {
    this.#notHeld.push(id)
  }

  /** Writes everything collected since the last message. */
  write(writer: Writer): void {
    if (this.empty) return
    holdings.write(writer, this.#field, { ...this.#holding, held: this.#held, notHeld: this.#notHeld }, true)
    this.#held = []
    this.#notHeld = []
  }
}
