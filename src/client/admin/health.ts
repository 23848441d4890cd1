import { Reader, Writer } from '../../wire/encoding/protobuf.ts'
import { unaryCall } from '../network/unary-call.ts'
import { dialTls, type TlsOptions } from '../access/credentials.ts'

/** The grpc.health.v1 states, indexed by enum value. */
const STATES = ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN'] as const

/** The health of a node or of one of its services. */
export type HealthState = (typeof STATES)[number]

/**
 * The services that a node reports on. `''` is serving while the disk works, and `balsa.v1.Kv` while the node knows a
 * leader.
 */
export const HealthService = { Node: '', Kv: 'balsa.v1.Kv' } as const

/**
 * Checks one node's health (https://github.com/grpc/grpc/blob/master/doc/health-checking.md).
 *
 * @param tls default: no TLS
 * @throws UnavailableError if the node does not respond within `timeoutMs`
 */
export function checkHealth(
  endpoint: string,
  service: string,
  timeoutMs: number,
  tls?: TlsOptions,
): Promise<HealthState> {
  return unaryCall(endpoint, CHECK, service, timeoutMs, { tls: tls && dialTls(tls) })
}

function encodeRequest(service: string): Buffer {
  const writer = new Writer(64)
  writer.optionalString(1, service)
  return writer.finish()
}

function decodeState(bytes: Buffer): HealthState {
  const reader = new Reader(bytes)
  let state = 0
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x08) state = reader.uint()
    else reader.skip(tag)
  }
  return STATES[state] ?? 'UNKNOWN'
}

const CHECK = Object.freeze({
  path: '/grpc.health.v1.Health/Check',
  requestSerialize: encodeRequest,
  responseDeserialize: decodeState,
})
