// gRPC's standard error details: google/rpc/status.proto and error_details.proto of github.com/googleapis/googleapis.
import { bytes, list, message, string, uint } from '../wire/encoding/codec.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import { status, statusName } from './status.ts'

export const STATUS_DETAILS_TRAILER = 'grpc-status-details-bin'

interface Any {
  readonly typeUrl: string
  readonly value: Uint8Array
}

interface MapEntry {
  readonly key: string
  readonly value: string
}

interface Duration {
  readonly seconds: number
  readonly nanos: number
}

const rpcStatus = message<{ code: number; message: string; details: readonly Any[] }>({
  code: [1, uint],
  message: [2, string],
  details: [3, list(message<Any>({ typeUrl: [1, string], value: [2, bytes] }), 'details')],
})

const errorInfo = message<{ reason: string; domain: string; metadata: readonly MapEntry[] }>({
  reason: [1, string],
  domain: [2, string],
  metadata: [3, list(message<MapEntry>({ key: [1, string], value: [2, string] }), 'entries')],
})

const retryInfo = message<{ delay: Duration }>({
  delay: [1, message<Duration>({ seconds: [1, uint], nanos: [2, uint] })],
})

/**
 * Encodes a google.rpc.Status. The libraries for Python and Go reject it unless `code` and `text` equal those of the
 * other trailers.
 */
export function encodeStatusDetails(code: number, text: string, error: Partial<ErrorDetail>): Buffer {
  const details: Any[] = [
    { typeUrl: 'type.googleapis.com/google.rpc.ErrorInfo', value: encodeErrorInfo(code, error) },
  ]
  const { retryAfterMs } = error
  if (retryAfterMs) {
    const delay = { seconds: Math.floor(retryAfterMs / 1000), nanos: (retryAfterMs % 1000) * 1e6 }
    details.push({ typeUrl: 'type.googleapis.com/google.rpc.RetryInfo', value: retryInfo.encode({ delay }) })
  }
  return rpcStatus.encode({ code, message: text, details })
}

function encodeErrorInfo(grpcCode: number, error: Partial<ErrorDetail>): Buffer {
  const code = error.code ?? (grpcCode === status.DEADLINE_EXCEEDED ? 'TIMEOUT' : statusName(grpcCode))
  const reason = error.reason ?? (code === 'INVALID_ARGUMENT' ? 'INVALID_REQUEST' : code)
  const metadata: MapEntry[] = []
  const add = (key: string, value: string | number | boolean | undefined): void => {
    if (value !== undefined && value !== '') metadata.push({ key, value: String(value) })
  }
  add('code', code)
  add('not_executed', error.notExecuted === true)
  add('leader', error.leader?.id)
  add('leader_address', error.leader?.clientAddress)
  add('oldest_revision', error.oldestRevision)
  add('lasting', error.lasting)
  add('diagnosis', error.diagnosis)
  return errorInfo.encode({ reason, domain: 'balsa', metadata })
}
