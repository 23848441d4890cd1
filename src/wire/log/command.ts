import {
  bool,
  type Codec,
  converted,
  message,
  type MessageType,
  onlyNumber,
  optional,
  string,
  uint,
  unlessZero,
} from '../encoding/codec.ts'
import { Writer, NO_BYTES } from '../encoding/protobuf.ts'
import type { Command, SessionChange } from '../types.ts'
import { OPERATION } from '../commands/table.ts'
import { TAG_FIELD_BYTES, withTag, type WriteTag } from './write-tag.ts'

/** The field number of the user, the last field of both a command and a session change. */
const USER_FIELD = 16

/**
 * The field number of the client's address, which only the audit log reads. The codecs treat it as unknown: so it
 * cannot affect the state in any release, and it is removed if a client sends it.
 */
const ADDRESS_FIELD = 17

const command: MessageType<Command> = message<Command>({
  session: [1, uint],
  sequence: [2, uint],
  firstUnacked: [3, uint],
  operation: OPERATION,
  fast: [15, unlessZero(bool)],
  user: [USER_FIELD, optional(string)],
})

/**
 * Encodes a write for the log (message Command of kv.proto). Keys and values are copied into the result.
 *
 * @throws WireError if a number is not an integer from 0 to 2^53 − 1
 */
export function encodeCommand(write: Command): Uint8Array {
  return command.encode(write)
}

/** Like `encodeCommand`, for a caller that already has its `commandSize`. */
export function encodeSizedCommand(write: Command, size: number): Uint8Array {
  const writer = new Writer(size)
  command.writeTo(writer, write)
  return writer.finish()
}

/** The length of the result of `encodeCommand`. */
export const commandSize: (write: Command) => number = command.sizeOf

/**
 * Decodes a write. Keys and values are views of `bytes`, so keeping one of them keeps all of `bytes` in memory.
 *
 * Throws a WireError if the bytes are not a command, or if it has no operation that this version supports.
 */
export function decodeCommand(bytes: Uint8Array): Command {
  return command.decode(bytes)
}

/** The fields that a node adds to a client's command. */
export interface CommandAdditions {
  readonly user?: string | undefined
  readonly address?: string | undefined
  readonly tag?: WriteTag | undefined
}

/**
 * Returns the data of a command's entry, with at most one copy. Unknown fields must not enter the log: another release
 * may interpret them differently, and a node that cannot apply an entry stops.
 *
 * @param size see `commandSize`
 * @param original the bytes that `write` was read from, if any
 */
export function loggedCommand(
  write: Command,
  size: number,
  original: Uint8Array | undefined,
  { user, address, tag }: CommandAdditions,
): Uint8Array {
  // Unknown fields make it longer. Only a transaction can omit enough other bytes to make up for them.
  const isExact = original?.length === size && write.operation.type !== 'transaction'
  const textBytes = (user === undefined ? 0 : roomFor(user)) + (address === undefined ? 0 : roomFor(address))
  if (isExact && textBytes === 0) return tag === undefined ? original : withTag(original, tag)
  const writer = new Writer(size + textBytes + (tag === undefined ? 0 : TAG_FIELD_BYTES))
  if (tag !== undefined) writer.raw(withTag(NO_BYTES, tag))
  if (isExact) writer.raw(original)
  else command.writeTo(writer, write)
  if (user !== undefined) writer.string(USER_FIELD, user)
  if (address !== undefined) writer.string(ADDRESS_FIELD, address)
  return writer.finish()
}

/** An upper bound on the size of a string field. */
function roomFor(text: string): number {
  return text.length * 3 + 8
}

/** Appends the caller's user name to an encoded command. */
export function withUser(encoded: Uint8Array, user: string | undefined): Uint8Array {
  return user === undefined ? encoded : withString(encoded, USER_FIELD, user)
}

/** Appends the client's address to an encoded command or session change. */
export function withAddress(encoded: Uint8Array, address: string | undefined): Uint8Array {
  return address === undefined ? encoded : withString(encoded, ADDRESS_FIELD, address)
}

function withString(encoded: Uint8Array, field: number, text: string): Uint8Array {
  const writer = new Writer(encoded.length + roomFor(text))
  writer.raw(encoded)
  writer.string(field, text)
  return writer.finish()
}

const origin = message<{ readonly address: string | undefined }>({
  address: [ADDRESS_FIELD, optional(string)],
})

/** Reads what `withAddress` appended. Throws a WireError if the bytes are invalid. */
export function readAddress(bytes: Uint8Array): string | undefined {
  return origin.decode(bytes).address
}

const identity = message<Pick<Command, 'session' | 'sequence'>>({ session: [1, uint], sequence: [2, uint] })

/** Reads only the session and sequence number of a command. Throws a WireError if it is invalid. */
export function readIdentity(bytes: Uint8Array): Pick<Command, 'session' | 'sequence'> {
  return identity.decode(bytes)
}

const author = message<Pick<Command, 'user'>>({ user: [USER_FIELD, optional(string)] })

/** Reads only the user of a command. Throws a WireError if it is invalid. */
export function readUser(bytes: Uint8Array): string | undefined {
  return author.decode(bytes).user
}

type ChangeOf<Type extends SessionChange['type']> = Extract<SessionChange, { readonly type: Type }>

const sessionChange: Codec<SessionChange> = converted(
  message<{ readonly change: SessionChange } & Pick<SessionChange, 'byLeader' | 'user'>>({
    change: {
      fields: {
        open: [1, message<Omit<ChangeOf<'open'>, 'byLeader' | 'user'>>({ type: 'open', ttlMs: [1, uint] })],
        close: [
          2,
          message<Omit<ChangeOf<'close'>, 'byLeader' | 'user'>>({ type: 'close', session: [1, uint] }),
        ],
      },
      needed: 'a session change neither opens nor closes a session',
    },
    byLeader: [3, unlessZero(bool)],
    user: [USER_FIELD, optional(string)],
  }),
  (change: SessionChange) => ({ change, byLeader: change.byLeader, user: change.user }),
  ({ change, byLeader, user }) => ({
    ...change,
    ...(byLeader && { byLeader }),
    ...(user !== undefined && { user }),
  }),
)

/** Encodes the data of a log entry of kind SESSION. */
export function encodeSessionChange(change: SessionChange): Uint8Array {
  return sessionChange.encode(change)
}

/** Decodes the data of a log entry of kind SESSION. Throws a WireError if it is invalid. */
export function decodeSessionChange(bytes: Uint8Array): SessionChange {
  return sessionChange.decode(bytes)
}

const timeStamp = message<{ readonly ms: number; readonly timeOfDayMs: number | undefined }>({
  ms: [1, uint],
  timeOfDayMs: [2, unlessZero(uint)],
})

/**
 * Encodes the data of a log entry of kind TIME. `ms` is the cluster time in milliseconds, or 0 to leave it unchanged.
 *
 * @param timeOfDayMs the wall-clock time in Unix milliseconds
 */
export function encodeTimeStamp(ms: number, timeOfDayMs?: number): Uint8Array {
  return timeStamp.encode({ ms, timeOfDayMs })
}

/** Reads the wall-clock time from a log entry of kind TIME, if it has one. Throws a WireError if it is invalid. */
export function readTimeOfDay(bytes: Uint8Array): number | undefined {
  return timeStamp.decode(bytes).timeOfDayMs
}

/**
 * Decodes the data of a log entry of kind TIME: the cluster time in milliseconds. Throws a WireError if it is
 * invalid.
 */
export function decodeTimeStamp(bytes: Uint8Array): number {
  return onlyNumber.decode(bytes)
}
