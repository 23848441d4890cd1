import type { UnaryHandler } from '../../../rpc/unary-call.ts'
import { KV_METHODS } from '../../../requests/kv-methods.ts'
import { Reader, Writer } from '../../../wire/encoding/protobuf.ts'
import { EncodedEntries, type ReadResponse } from '../../../wire/keys/reads.ts'
import type { CommandResult } from '../../../wire/types.ts'
import { commandOf, NO_SESSION } from '../../../wire/unary/header.ts'
import { statusOf } from '../calls.ts'
import { writeKeyValue } from '../messages.ts'
import type { EtcdNode } from '../node.ts'
import type { RangeRead } from './ranges.ts'
import { SHARED_BYTES, VectorWriter } from '../../../wire/encoding/vector-writer.ts'

/**
 * Fast paths for the two most common calls: a get or a put of a single key, without options. They avoid both the
 * generic codec and promises. All other requests go to `fallback`.
 */

/** Fast path for `KV.Range` on a single key. */
export function simpleGetHandler(node: EtcdNode, fallback: UnaryHandler): UnaryHandler {
  return (call) => {
    const keys = simpleFields(call.request, 1)
    if (keys === undefined || call.request.length > node.deps.maxRequestBytes) return fallback(call)
    const respond = ({ revision, entries: [entry] }: ReadResponse): void => {
      const valueBytes = entry?.value.length ?? 0
      if (valueBytes > node.budget.smallBytes && node.budget.isTight) return fallback(call)
      const writer = valueBytes < SHARED_BYTES ? new Writer(valueBytes + 256) : new VectorWriter()
      node.writeHeader(writer, revision)
      if (entry !== undefined) {
        writeKeyValue(writer, 2, entry)
        writer.uint(4, 1)
      }
      call.respond(writer instanceof VectorWriter ? writer.parts() : writer.finish())
    }
    const read = { keys, consistency: 'linearizable', revision: 0 } as const
    node.store.submit(KV_METHODS.Get, read, call, respond, (error) => call.fail(statusOf(error)))
  }
}

/** Fast path for `KV.Put` with only a key and a value. */
export function simplePutHandler(node: EtcdNode, fallback: UnaryHandler): UnaryHandler {
  return (call) => {
    const fields = simpleFields(call.request, 2)
    if (fields === undefined || call.request.length > node.deps.maxRequestBytes) return fallback(call)
    const [key, value] = fields as [Uint8Array, Uint8Array]
    const respond = ({ revision }: CommandResult): void => {
      const writer = new Writer(48)
      node.writeHeader(writer, revision)
      call.respond(writer.finish())
    }
    const command = commandOf(NO_SESSION, { type: 'put', key, value })
    node.store.submit(KV_METHODS.Put, command, call, respond, (error) => call.fail(statusOf(error)))
  }
}

/**
 * Parses a message that consists of exactly fields 1 to `last`, in order, each with non-empty bytes. Returns
 * undefined for any other message.
 */
function simpleFields(message: Uint8Array, last: number): Uint8Array[] | undefined {
  const fields: Uint8Array[] = []
  let at = 0
  for (let field = 1; field <= last; field++) {
    if (message[at++] !== ((field << 3) | 2)) return undefined
    let length = 0
    let scale = 1
    let byte: number
    do {
      byte = message[at++] ?? 0
      length += (byte & 0x7f) * scale
      scale *= 0x80
    } while (byte >= 0x80)
    if (length === 0) return undefined
    fields.push(message.subarray(at, at + length))
    at += length
  }
  return at === message.length ? fields : undefined
}

/**
 * Converts encoded Balsa entries to etcd entries without decoding them. KeyValue has the same fields in both, with
 * different numbers, and field order does not matter. So each entry is copied, and only its tags are rewritten.
 * Decoding into objects would dominate the time of a large response.
 */

/** Maps Balsa's tags to etcd's: key, value, create revision, mod revision, version and lease. */
const TAGS: readonly number[] = Object.assign(Array<number>(0x31).fill(0), {
  0x0a: 0x0a,
  0x12: 0x2a,
  0x18: 0x10,
  0x20: 0x18,
  0x28: 0x20,
  0x30: 0x30,
})

/** Rewrites the tags of the KeyValue that spans `start` to `end`. */
function retag(bytes: Buffer, start: number, end: number): void {
  const reader = new Reader(bytes, start, end)
  while (reader.position < end) {
    const tag = bytes[reader.position]!
    bytes[reader.position++] = TAGS[tag]!
    reader.skip(tag)
  }
}

/**
 * Converts the result of a range read. Its entries become field 2 of an etcd RangeResponse. They shrink in the
 * process, so they are rewritten in place: a second allocation for each large response would cost more than
 * everything else.
 *
 * @param response its entries are overwritten
 */
export function transcodeRange({ revision, entries, rest }: ReadResponse): RangeRead<readonly Uint8Array[]> {
  if (!(entries instanceof EncodedEntries))
    throw new TypeError('expected encoded entries in a range response')
  const { more = false, count = 0 } = rest ?? {}
  const { length } = entries
  let lastKey: Uint8Array | undefined
  const chunks = entries.chunks.map((chunk) => {
    const reader = new Reader(chunk)
    const { buffer } = reader
    let end = 0
    while (reader.tag() !== 0) {
      // Each result is a message whose only field is the entry.
      reader.uint()
      reader.position++
      const size = reader.uint()
      const from = reader.position
      reader.position = from + size
      buffer[end++] = 0x12
      let remaining = size
      for (; remaining >= 0x80; remaining >>>= 7) buffer[end++] = (remaining & 0x7f) | 0x80
      buffer[end++] = remaining
      buffer.copyWithin(end, from, from + size)
      retag(buffer, end, end + size)
      lastKey = buffer.subarray(end, end + size)
      end += size
    }
    return buffer.subarray(0, end)
  })
  return { revision, entries: chunks, length, lastKey: lastKey && keyOf(lastKey), more, count }
}

/** Returns the key of an encoded KeyValue. It is the first field in both formats. */
function keyOf(entry: Uint8Array): Uint8Array {
  const reader = new Reader(entry)
  reader.tag()
  return reader.bytes()
}
