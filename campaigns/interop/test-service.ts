import { once } from 'node:events'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import {
  Metadata,
  type sendUnaryData,
  type ServerDuplexStream,
  type ServerReadableStream,
  type ServerUnaryCall,
  type ServerWritableStream,
  type ServiceDefinition,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { ServiceCall } from '../../src/rpc/grpc-js-handlers.ts'

/** Metadata that interop clients send to have it echoed, as headers and as trailers. */
const INITIAL = 'x-grpc-test-echo-initial'
const TRAILING = 'x-grpc-test-echo-trailing-bin'

interface Payload {
  readonly body?: Uint8Array
}

interface EchoStatus {
  readonly code: number
  readonly message: string
}

/** A unary request. */
export interface SimpleRequest {
  readonly responseSize?: number
  readonly payload?: Payload | null
  readonly responseStatus?: EchoStatus | null
}

/** A stream message, which requests any number of responses or an error status. */
export interface StreamingRequest {
  readonly responseParameters?: readonly { readonly size: number; readonly intervalUs?: number }[]
  readonly payload?: Payload | null
  readonly responseStatus?: EchoStatus | null
}

/** A response of any kind. */
export interface Response {
  readonly payload?: Payload | null
  readonly aggregatedPayloadSize?: number
}

type OutputCall =
  ServerDuplexStream<StreamingRequest, Response> | ServerWritableStream<StreamingRequest, Response>

const definition = loadSync(fileURLToPath(new URL('testing.proto', import.meta.url)), { defaults: true })

/** `grpc.testing.TestService`, which every gRPC implementation can serve and call. */
export const testService = definition['grpc.testing.TestService'] as ServiceDefinition

/** Implements the service as specified, except that responses are never compressed, and an empty upload gets none. */
export const testServiceImplementation: UntypedServiceImplementation = {
  emptyCall(_call: ServerUnaryCall<object, object>, done: sendUnaryData<object>) {
    done(null, {})
  },

  unaryCall(call: ServerUnaryCall<SimpleRequest, Response>, done: sendUnaryData<Response>) {
    const trailer = echo(call)
    const { responseSize = 0, responseStatus } = call.request
    if (isError(responseStatus)) done(errorOf(responseStatus), null, trailer)
    else done(null, { payload: { body: new Uint8Array(responseSize) } }, trailer)
  },

  streamingInputCall(call: ServerReadableStream<SimpleRequest, Response>, done: sendUnaryData<Response>) {
    let size = 0
    call.on('data', ({ payload }: SimpleRequest) => (size += payload?.body?.length ?? 0))
    // Go's cancel_after_begin ends its empty stream after canceling it, and fails if the response wins that race.
    call.on('end', () => {
      if (size > 0) done(null, { aggregatedPayloadSize: size })
    })
  },

  async streamingOutputCall(call: ServerWritableStream<StreamingRequest, Response>) {
    const trailer = echo(call)
    if (await respond(call, call.request)) call.end(trailer)
  },

  fullDuplexCall(call: ServerDuplexStream<StreamingRequest, Response>) {
    const trailer = echo(call)
    let goesOn = Promise.resolve(true)
    call.on('data', (request: StreamingRequest) => {
      goesOn = goesOn.then((still) => still && respond(call, request))
    })
    call.on('end', () => void goesOn.then((still) => still && call.end(trailer)))
  },

  halfDuplexCall(call: ServerDuplexStream<StreamingRequest, Response>) {
    const trailer = echo(call)
    const requests: StreamingRequest[] = []
    call.on('data', (request: StreamingRequest) => requests.push(request))
    call.on('end', () => void respondToAll(call, requests, trailer))
  },
}

async function respondToAll(
  call: ServerDuplexStream<StreamingRequest, Response>,
  requests: readonly StreamingRequest[],
  trailer: Metadata,
): Promise<void> {
  for (const request of requests) if (!(await respond(call, request))) return
  call.end(trailer)
}

/** Sends the requested responses. Returns whether the call continues. */
async function respond(call: OutputCall, request: StreamingRequest): Promise<boolean> {
  const { responseParameters = [], responseStatus } = request
  if (isError(responseStatus)) {
    call.emit('error', errorOf(responseStatus))
    return false
  }
  for (const { size, intervalUs = 0 } of responseParameters) {
    if (intervalUs > 0) await setTimeout(intervalUs / 1000)
    if (call.cancelled) return false
    if (!call.write({ payload: { body: new Uint8Array(size) } })) {
      await Promise.race([once(call, 'drain'), once(call, 'cancelled')])
    }
  }
  return !call.cancelled
}

/** Echoes the requested headers, and returns the trailers. */
function echo(call: { readonly metadata: Metadata; sendMetadata(metadata: Metadata): void }): Metadata {
  const received = call instanceof ServiceCall ? metadataOf(call) : call.metadata
  const initial = received.get(INITIAL)
  if (initial.length > 0) {
    const headers = new Metadata()
    headers.set(INITIAL, initial[0]!)
    call.sendMetadata(headers)
  }
  const trailers = new Metadata()
  for (const value of received.get(TRAILING)) trailers.add(TRAILING, value)
  return trailers
}

function metadataOf(call: ServiceCall): Metadata {
  return Metadata.fromHttp2Headers({
    [INITIAL]: call.getHeader(INITIAL),
    [TRAILING]: call.getHeader(TRAILING),
  })
}

function isError(status: EchoStatus | null | undefined): status is EchoStatus {
  return status !== null && status !== undefined && status.code !== 0
}

function errorOf({ code, message }: EchoStatus): { code: number; details: string } {
  return { code, details: message }
}
