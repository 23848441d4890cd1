import type { Bytes } from '../../keys/types.ts'
import { textOf } from './bytes.ts'

// Kubernetes stores built-in objects as protobuf. Only the envelope and the metadata have the same fields in every
// kind, so the rest is shown as strings without field names.

const MAGIC = 'k8s\0'

/** Field numbers, from the `generated.proto` files of k8s.io/apimachinery. */
const ENVELOPE = { type: 1, object: 2 }
const TYPE = { apiVersion: 1, kind: 2 }
const METADATA = { name: 1, namespace: 3, uid: 5, created: 8, labels: 11, annotations: 12, managedFields: 17 }
const METADATA_FIELD = 1

const MAX_DEPTH = 32

interface Field {
  readonly number: number
  readonly value: Bytes | number
}

/** True if a value claims to be a Kubernetes object in protobuf. */
export function isKubernetes(value: Bytes): boolean {
  return value.startsWith(MAGIC)
}

/** Lists an object's kind, metadata and readable strings. Returns undefined if the value is not such an object. */
export function describeKubernetes(value: Bytes): string | undefined {
  const envelope = isKubernetes(value) ? fieldsOf(value.slice(MAGIC.length)) : undefined
  const type = fieldsOf(bytesIn(envelope, ENVELOPE.type))
  if (!textOf(bytesIn(type, TYPE.kind))) return undefined
  const object = fieldsOf(bytesIn(envelope, ENVELOPE.object)) ?? []
  const metadata = fieldsOf(bytesIn(object, METADATA_FIELD)) ?? []
  const seconds = fieldsOf(bytesIn(metadata, METADATA.created))?.[0]?.value
  const known = Object.values(METADATA)
  const properties = {
    kind: textOf(bytesIn(type, TYPE.kind)),
    apiVersion: textOf(bytesIn(type, TYPE.apiVersion)),
    name: textOf(bytesIn(metadata, METADATA.name)),
    namespace: textOf(bytesIn(metadata, METADATA.namespace)),
    uid: textOf(bytesIn(metadata, METADATA.uid)),
    created: typeof seconds === 'number' && new Date(seconds * 1000).toJSON()?.replace('.000', ''),
  }
  const lists = {
    labels: metadata.filter(({ number }) => number === METADATA.labels),
    annotations: metadata.filter(({ number }) => number === METADATA.annotations),
    'other metadata': metadata.filter(({ number }) => !known.includes(number)),
    strings: object.filter(({ number }) => number !== METADATA_FIELD),
  }
  return [
    ...Object.entries(properties).flatMap(([name, text]) => (text ? [`${name}: ${text}`] : [])),
    ...Object.entries(lists).flatMap(([name, fields]) => {
      const lines = fields.flatMap((field) => stringsOf(field.value, 0))
      return lines.length === 0
        ? []
        : [`${name}:`, ...lines.map((line) => `  ${line.trimEnd().replaceAll('\n', '\n    ')}`)]
    }),
  ].join('\n')
}

/** Protobuf encodes strings and nested messages alike, so this has to guess which is which. */
function stringsOf(value: Field['value'], depth: number): string[] {
  if (typeof value === 'number' || value === '' || depth > MAX_DEPTH) return []
  const text = textOf(value)
  // The tag of field 1 is a line feed, so a short message can be valid text.
  const fields = text === undefined || text.startsWith('\n') ? fieldsOf(value) : undefined
  if (fields === undefined) return text === undefined ? [] : [text]
  const parts = fields.map((field) => stringsOf(field.value, depth + 1))
  const isMapEntry =
    fields.length === 2 && fields.every(({ number }, at) => number === at + 1 && parts[at]!.length === 1)
  return isMapEntry ? [parts.join(': ')] : parts.flat()
}

function bytesIn(fields: readonly Field[] | undefined, number: number): Bytes {
  const value = fields?.find((field) => field.number === number)?.value
  return typeof value === 'string' ? value : ''
}

/** Splits a protobuf message into its fields, skipping floats. Returns undefined if it is malformed. */
function fieldsOf(message: Bytes): Field[] | undefined {
  const fields: Field[] = []
  let at = 0
  const varint = (): number => {
    for (let sum = 0, shift = 0; shift < 70 && at < message.length; shift += 7) {
      const byte = message.charCodeAt(at++)
      sum += (byte & 0x7f) * 2 ** shift
      if (byte < 0x80) return sum
    }
    return (at = Infinity)
  }
  while (at < message.length) {
    const tag = varint()
    const [number, wireType] = [Math.floor(tag / 8), tag % 8]
    if (number === 0) return undefined
    if (wireType === 0) fields.push({ number, value: varint() })
    else if (wireType === 1 || wireType === 5) at += wireType === 1 ? 8 : 4
    else if (wireType === 2) {
      const length = varint()
      fields.push({ number, value: message.slice(at, (at += length)) })
    } else return undefined
  }
  return at === message.length ? fields : undefined
}
