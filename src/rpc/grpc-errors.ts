import { GRPC_STATUS } from '../common/errors.ts'
import { encodeErrorDetail, ERROR_TRAILER, type ErrorDetail } from '../wire/errors/error-detail.ts'
import { status } from './status.ts'
import type { CallStatus } from './trailers.ts'
import { INTERNAL_MESSAGE } from '../common/error-handler.ts'

/** Three trailers repeat the message, at up to six times its size in all, and some clients reject 8 KiB or more. */
const MAX_MESSAGE_BYTES = 900

/** The status for a failed unary call: a standard gRPC code for any client, plus a typed detail for Balsa's. */
export function grpcError(detail: ErrorDetail): CallStatus {
  const message = truncated(detail.message)
  const encoded = Buffer.from(encodeErrorDetail({ ...detail, message })).toString('base64')
  const metadata = { toHttp2Headers: () => ({ [ERROR_TRAILER]: encoded }) }
  const { code, diagnosis } = detail
  return {
    code: status[GRPC_STATUS[code]],
    details: message,
    metadata,
    error: detail,
    ...(diagnosis && { diagnosis }),
  }
}

function truncated(message: string): string {
  if (Buffer.byteLength(message) <= MAX_MESSAGE_BYTES) return message
  const room = new Uint8Array(MAX_MESSAGE_BYTES - Buffer.byteLength('…'))
  return `${message.slice(0, new TextEncoder().encodeInto(message, room).read)}…`
}

/** Marks the status of a call that has not reached its method. */
export function notExecuted(failure: CallStatus): CallStatus {
  return { error: { notExecuted: true }, ...failure }
}

/** The status for a call that an unexpected error has ended. Failing a call with it reports the error. */
export function internalStatus(error: unknown): CallStatus {
  return { code: status.INTERNAL, details: INTERNAL_MESSAGE, unexpected: { error } }
}
