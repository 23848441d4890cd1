import type { OutgoingHttpHeaders } from 'node:http'
import { ACCEPTED_ENCODINGS } from './decompression.ts'
import { encodeHeaders, type Field } from './http2/hpack.ts'
import type { StreamStatus } from './message-stream.ts'
import { status } from './status.ts'
import { encodeStatusDetails, STATUS_DETAILS_TRAILER } from './status-details.ts'
import { DIAGNOSIS_TRAILER, type ErrorDetail } from '../wire/errors/error-detail.ts'

/** The part of grpc-js's `Metadata` that a response needs. Loading that package would cost every node about 3 MB. */
export interface Metadata {
  toHttp2Headers(): OutgoingHttpHeaders
}

/** The status of a call, with its trailing metadata. */
export interface CallStatus extends StreamStatus {
  readonly metadata?: Metadata
  /** The facts for the standard error details. Without them, those follow from the status. */
  readonly error?: Partial<ErrorDetail>
  /** Overrides the client's retry policy (gRFC A6). */
  readonly forbidsRetry?: boolean
  /** Ends a unary call with REFUSED_STREAM, after which gRPC clients repeat it by themselves. That must be harmless. */
  readonly shouldRepeat?: boolean
}

/** Maximum size of an encoded status message, in bytes. */
const MAX_MESSAGE_BYTES = 2700

const RESPONSE_FIELDS: readonly Field[] = [
  [':status', '200'],
  ['content-type', 'application/grpc'],
  ['grpc-accept-encoding', ACCEPTED_ENCODINGS],
]

/** The default response headers. The status is sent in the trailers. */
export const RESPONSE_HEADERS: Buffer = encodeHeaders(RESPONSE_FIELDS)

/** The trailers of a successful call. */
export const OK_TRAILERS: Buffer = encodeHeaders([['grpc-status', '0']])

/** Encodes response headers with metadata. */
export function responseHeaders(metadata: Metadata): Buffer {
  return encodeHeaders([...RESPONSE_FIELDS, ...fieldsOf(metadata)])
}

/** Encodes a call's trailers. */
export function trailers(result: CallStatus, path: string): Buffer {
  if (result.code === status.OK && result.metadata === undefined) return OK_TRAILERS
  return encodeHeaders(statusFields(result, path))
}

/** Encodes the combined headers and trailers of a response that has only a status ("Trailers-Only"). */
export function trailersOnly(result: CallStatus, path: string): Buffer {
  return encodeHeaders([...RESPONSE_FIELDS, ...statusFields(result, path)])
}

function statusFields(result: CallStatus, path: string): Field[] {
  const { code, details, diagnosis, error, forbidsRetry, metadata } = result
  const [text, encodedText] = fitMessage(details)
  const fields: Field[] = [['grpc-status', String(code)]]
  if (details !== '') fields.push(['grpc-message', encodedText])
  if (diagnosis !== undefined) fields.push([DIAGNOSIS_TRAILER, diagnosis])
  if (forbidsRetry === true) fields.push(['grpc-retry-pushback-ms', '-1'])
  // The clients of etcd compare whole statuses, so theirs must have no details.
  if (code !== status.OK && path.startsWith('/balsa.')) {
    const encoded = encodeStatusDetails(code, text, diagnosis ? { ...error, diagnosis } : (error ?? {}))
    fields.push([STATUS_DETAILS_TRAILER, encoded.toString('base64')])
  }
  return metadata === undefined ? fields : [...fields, ...fieldsOf(metadata)]
}

/** Percent-encodes a status message. Long ones are truncated, because some clients reject headers of 8 KiB or more. */
function fitMessage(details: string): [text: string, encoded: string] {
  // `encodeURI` throws on a lone surrogate, which truncated text may end with.
  const text = details.toWellFormed()
  const encoded = encodeURI(text)
  if (encoded.length <= MAX_MESSAGE_BYTES) return [text, encoded]
  // A character takes up to nine bytes in this encoding.
  return fitMessage(`${text.slice(0, MAX_MESSAGE_BYTES / 9 - 1)}…`)
}

function fieldsOf(metadata: Metadata): Field[] {
  return Object.entries(metadata.toHttp2Headers()).flatMap(([name, values]) =>
    [values ?? []].flat().map((value): Field => [name, String(value)]),
  )
}
