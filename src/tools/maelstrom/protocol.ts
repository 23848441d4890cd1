import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import type { Json } from './json.ts'

/** A message body: its type, and the fields for that type. */
export interface Body {
  readonly [name: string]: Json | undefined
  readonly type: string
  /** The sender's request ID. The reply echoes it as `in_reply_to`. */
  readonly msg_id?: number
  readonly in_reply_to?: number
}

/** A message in Maelstrom's network, sent as one line of JSON. */
export interface Envelope {
  readonly src: string
  readonly dest: string
  readonly body: Body
}

/** The Maelstrom error codes that this node uses. 0 and 13 are indefinite: the operation may have happened. */
export const MaelstromError = Object.freeze({
  Timeout: 0,
  NotSupported: 10,
  TemporarilyUnavailable: 11,
  MalformedRequest: 12,
  Crash: 13,
  Abort: 14,
  KeyDoesNotExist: 20,
  PreconditionFailed: 22,
  TxnConflict: 30,
} as const)
export type MaelstromError = (typeof MaelstromError)[keyof typeof MaelstromError]

/** An invalid request. The message says why. */
export class MalformedRequest extends Error {
  override readonly name = 'MalformedRequest'
}

/** Parses a line. Returns undefined if it is not a message. */
export function parseEnvelope(line: string): Envelope | undefined {
  let parsed: unknown
  try {
    parsed = JSON.parse(line)
  } catch {
    return undefined
  }
  if (!isRecord(parsed) || typeof parsed.src !== 'string' || typeof parsed.dest !== 'string') return undefined
  return isBody(parsed.body) ? (parsed as unknown as Envelope) : undefined
}

export function isBody(value: unknown): value is Body {
  if (!isRecord(value) || typeof value.type !== 'string') return false
  return [value.msg_id, value.in_reply_to].every((id) => id === undefined || typeof id === 'number')
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

export function errorBody(code: MaelstromError, text: string): Body {
  return { type: 'error', code, text }
}

/** Converts a Balsa error to a Maelstrom error, which is definite only if the operation did not and will not happen. */
export function errorOf({ code, message, notExecuted }: ErrorDetail): Body {
  if (!notExecuted)
    return errorBody(code === 'TIMEOUT' ? MaelstromError.Timeout : MaelstromError.Crash, message)
  if (code === 'INVALID_ARGUMENT') return errorBody(MaelstromError.MalformedRequest, message)
  if (code === 'ABORTED') return errorBody(MaelstromError.Abort, message)
  return errorBody(MaelstromError.TemporarilyUnavailable, message)
}
