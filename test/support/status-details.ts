import assert from 'node:assert/strict'
import protobuf from 'protobufjs'

/** The messages of google.rpc, for a decoder that is independent of Balsa's. */
const { root } = protobuf.parse(`
  syntax = "proto3";
  package google.rpc;
  message Any { string type_url = 1; bytes value = 2; }
  message Duration { int32 seconds = 1; int32 nanos = 2; }
  message Status { int32 code = 1; string message = 2; repeated Any details = 3; }
  message ErrorInfo { string reason = 1; string domain = 2; map<string, string> metadata = 3; }
  message RetryInfo { Duration retry_delay = 1; }`)

export type Trailers = Pick<ReadonlyMap<string, string>, 'get'>

/** The fields of ErrorInfo and RetryInfo. */
interface StatusDetails {
  readonly reason: string
  readonly domain: string
  readonly metadata: Readonly<Record<string, string>>
  readonly retryDelay?: object
}

function decode(name: string, bytes: Uint8Array): Record<string, unknown> {
  const type = root.lookupType(name.replace('type.googleapis.com/', ''))
  return type.toObject(type.decode(bytes))
}

/** Reads the standard error details. Like gRPC's libraries, it requires them to match the other trailers. */
export function statusDetailsIn(trailers: Trailers): StatusDetails {
  const encoded = Buffer.from(trailers.get('grpc-status-details-bin')!, 'base64')
  const { code, message, details } = decode('google.rpc.Status', encoded)
  assert.equal(code, Number(trailers.get('grpc-status')))
  assert.equal(message, decodeURIComponent(trailers.get('grpc-message')!))
  const parts = (details as { typeUrl: string; value: Uint8Array }[]).map((any) =>
    decode(any.typeUrl, any.value),
  )
  return Object.assign({}, ...parts) as StatusDetails
}
