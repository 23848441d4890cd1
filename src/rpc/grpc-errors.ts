import { Metadata, status, type StatusObject } from '@grpc/grpc-js'
import { GRPC_STATUS } from '../errors.ts'
import { encodeErrorDetail, ERROR_TRAILER, type ErrorDetail } from '../wire/error-detail.ts'

/** Longer messages are truncated, because some clients reject headers of 8 KiB or more. */
const MAX_MESSAGE_LENGTH = 900

/** The status for a failed unary call: a standard gRPC code for any client, plus a typed detail for Balsa's. */
export function grpcError(detail: ErrorDetail): StatusObject {
  const isLong = detail.message.length > MAX_MESSAGE_LENGTH
  const message = isLong ? `${detail.message.slice(0, MAX_MESSAGE_LENGTH - 1)}…` : detail.message
  const metadata = new Metadata()
  metadata.set(ERROR_TRAILER, Buffer.from(encodeErrorDetail({ ...detail, message })))
  return { code: status[GRPC_STATUS[detail.code]], details: message, metadata }
}
