import { GRPC_STATUS } from '../errors.ts'
import { encodeErrorDetail, ERROR_TRAILER, type ErrorDetail } from '../wire/error-detail.ts'
import { status } from './status.ts'
import type { CallStatus } from './trailers.ts'
import { INTERNAL_MESSAGE } from '../error-handler.ts'

/** Longer messages are truncated, because some clients reject headers of 8 KiB or more. */
const MAX_MESSAGE_LENGTH = 900

/** The status for a failed unary call: a standard gRPC code for any client, plus a typed detail for Balsa's. */
export function grpcError(detail: ErrorDetail): CallStatus {
  const isLong = detail.message.length > MAX_MESSAGE_LENGTH
  const message = isLong ? `${detail.message.slice(0, MAX_MESSAGE_LENGTH - 1)}…` : detail.message
  const encoded = Buffer.from(encodeErrorDetail({ ...detail, message })).toString('base64')
  const metadata = { toHttp2Headers: () => ({ [ERROR_TRAILER]: encoded }) }
  const { code, diagnosis } = detail
  return { code: status[GRPC_STATUS[code]], details: message, metadata, ...(diagnosis && { diagnosis }) }
}

/** The status for a call that an unexpected error has ended. Failing a call with it reports the error. */
export function internalStatus(error: unknown): CallStatus {
  return { code: status.INTERNAL, details: INTERNAL_MESSAGE, unexpected: { error } }
}
