import { message, type MessageType, uint } from '../encoding/codec.ts'

/** Identifies one attempt at a forwarded write, so that the forwarding node can recognize its entry in the log. */
export interface WriteTag {
  /** Only the leader of this term may append the write. */
  readonly term: number
  /** A random number that identifies the forwarding process. */
  readonly origin: number
  /** Increases with each of the origin's attempts. */
  readonly sequence: number
}

export const writeTag: MessageType<WriteTag> = message<WriteTag>({
  term: [1, uint],
  origin: [2, uint],
  sequence: [3, uint],
})

/** The size of an origin, and of a sequence number, in a log entry. */
export const TAG_NUMBER_BYTES = 6

/**
 * In the log, a tag is field 18 of a command or session change. It comes first and has a fixed size, so that it can be
 * found without decoding the entry. The codecs of all releases treat it as unknown: it cannot affect the state, and it
 * is removed if a client sends it.
 */
const FIELD_HEADER = 0x92_01_00 + 2 * TAG_NUMBER_BYTES
const ORIGIN_OFFSET = 3
const SEQUENCE_OFFSET = ORIGIN_OFFSET + TAG_NUMBER_BYTES
export const TAG_FIELD_BYTES = SEQUENCE_OFFSET + TAG_NUMBER_BYTES

/** Prepends a tag to an encoded command or session change. The entry itself has the term. */
export function withTag(encoded: Uint8Array, { origin, sequence }: WriteTag): Uint8Array {
  const data = Buffer.allocUnsafe(TAG_FIELD_BYTES + encoded.length)
  data.writeUIntBE(FIELD_HEADER, 0, ORIGIN_OFFSET)
  data.writeUIntBE(origin, ORIGIN_OFFSET, TAG_NUMBER_BYTES)
  data.writeUIntBE(sequence, SEQUENCE_OFFSET, TAG_NUMBER_BYTES)
  data.set(encoded, TAG_FIELD_BYTES)
  return data
}

/** Returns the sequence number in an entry's tag, or 0 if it has no tag from this origin. */
export function taggedSequence(data: Uint8Array, origin: number): number {
  const isTagged = data.length >= TAG_FIELD_BYTES && numberAt(data, 0, ORIGIN_OFFSET) === FIELD_HEADER
  return isTagged && numberAt(data, ORIGIN_OFFSET, SEQUENCE_OFFSET) === origin
    ? numberAt(data, SEQUENCE_OFFSET, TAG_FIELD_BYTES)
    : 0
}

function numberAt(data: Uint8Array, start: number, end: number): number {
  let number = 0
  for (let i = start; i < end; i++) number = number * 256 + data[i]!
  return number
}
