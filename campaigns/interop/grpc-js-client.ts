import assert from 'node:assert/strict'
import { once } from 'node:events'
import {
  compressionAlgorithms,
  credentials,
  makeClientConstructor,
  Metadata,
  status,
  type CallOptions,
  type Client,
  type ClientDuplexStream,
  type ClientReadableStream,
  type ClientUnaryCall,
  type ClientWritableStream,
  type ServiceError,
} from '@grpc/grpc-js'
import {
  LARGE_REQUEST,
  LARGE_RESPONSE,
  REQUEST_SIZES,
  RESPONSE_SIZES,
  SPECIAL_MESSAGE,
  type Case,
} from './cases.ts'
import { testService, type Response, type SimpleRequest, type StreamingRequest } from './test-service.ts'

type Done<R> = (error: ServiceError | null, response?: R) => void

/** The methods that grpc-js generates for the service. */
interface TestClient extends Client {
  emptyCall(request: object, done: Done<object>): ClientUnaryCall
  unaryCall(request: SimpleRequest, metadata: Metadata, done: Done<Response>): ClientUnaryCall
  streamingOutputCall(request: StreamingRequest): ClientReadableStream<Response>
  streamingInputCall(done: Done<Response>): ClientWritableStream<SimpleRequest>
  fullDuplexCall(options?: CallOptions): ClientDuplexStream<StreamingRequest, Response>
  halfDuplexCall(): ClientDuplexStream<StreamingRequest, Response>
}

const TestClient = makeClientConstructor(testService, 'TestService') as unknown as new (
  ...parameters: ConstructorParameters<typeof Client>
) => TestClient

const GZIP = { 'grpc.default_compression_algorithm': compressionAlgorithms.gzip }

/** Cases for grpc-js against a `grpc.testing.TestService` server. */
export const grpcJsCases: readonly Case[] = Object.freeze([
  on('an empty call', emptyCall),
  on('a large call', largeCall),
  on('a large call, compressed', largeCall, GZIP),
  on('a stream of requests', streamOfRequests),
  on('a stream of requests, compressed', streamOfRequests, GZIP),
  on('a stream of responses', streamOfResponses),
  on('ping-pong', pingPong),
  on('all requests first, then all responses', halfDuplex),
  on('a deadline', deadline),
  on('a canceled stream', canceledStream),
  on('an error with a special message', specialMessage),
  on('metadata in headers and trailers', echoedMetadata),
  on('500 concurrent calls', manyCalls),
])

function on(name: string, run: (client: TestClient) => Promise<void>, options = {}): Case {
  return {
    name,
    async run(address) {
      const own = { 'grpc.use_local_subchannel_pool': 1, ...options }
      const client = new TestClient(address, credentials.createInsecure(), own)
      try {
        await run(client)
      } finally {
        client.close()
      }
    },
  }
}

function call(client: TestClient, request: SimpleRequest, metadata = new Metadata()): Promise<Response> {
  return new Promise((resolve, reject) => {
    client.unaryCall(request, metadata, (error, response) => (error ? reject(error) : resolve(response!)))
  })
}

function bodySize({ payload }: Response): number {
  return payload?.body?.length ?? 0
}

async function emptyCall(client: TestClient): Promise<void> {
  const response = await new Promise((resolve, reject) => {
    client.emptyCall({}, (error, response) => (error ? reject(error) : resolve(response)))
  })
  assert.deepEqual(response, {})
}

async function largeCall(client: TestClient): Promise<void> {
  const payload = { body: new Uint8Array(LARGE_REQUEST) }
  assert.equal(bodySize(await call(client, { payload, responseSize: LARGE_RESPONSE })), LARGE_RESPONSE)
}

async function streamOfRequests(client: TestClient): Promise<void> {
  const response = await new Promise<Response | undefined>((resolve, reject) => {
    const stream = client.streamingInputCall((error, response) => (error ? reject(error) : resolve(response)))
    for (const size of REQUEST_SIZES) stream.write({ payload: { body: new Uint8Array(size) } })
    stream.end()
  })
  assert.equal(
    response?.aggregatedPayloadSize,
    REQUEST_SIZES.reduce((sum, size) => sum + size),
  )
}

async function streamOfResponses(client: TestClient): Promise<void> {
  const responseParameters = RESPONSE_SIZES.map((size) => ({ size }))
  const sizes: number[] = []
  for await (const response of client.streamingOutputCall({ responseParameters })) {
    sizes.push(bodySize(response as Response))
  }
  assert.deepEqual(sizes, RESPONSE_SIZES)
}

async function pingPong(client: TestClient): Promise<void> {
  const stream = client.fullDuplexCall()
  for (const [i, size] of REQUEST_SIZES.entries()) {
    const responseParameters = [{ size: RESPONSE_SIZES[i]! }]
    stream.write({ payload: { body: new Uint8Array(size) }, responseParameters })
    const [response] = (await once(stream, 'data')) as [Response]
    assert.equal(bodySize(response), RESPONSE_SIZES[i])
  }
  stream.end()
  const [{ code }] = (await once(stream, 'status')) as [{ code: number }]
  assert.equal(code, status.OK)
}

async function halfDuplex(client: TestClient): Promise<void> {
  const stream = client.halfDuplexCall()
  for (const size of RESPONSE_SIZES) stream.write({ responseParameters: [{ size }] })
  stream.end()
  const sizes: number[] = []
  for await (const response of stream) sizes.push(bodySize(response as Response))
  assert.deepEqual(sizes, RESPONSE_SIZES)
}

async function deadline(client: TestClient): Promise<void> {
  const stream = client.fullDuplexCall({ deadline: Date.now() + 50 })
  stream.write({ responseParameters: [{ size: 1, intervalUs: 500_000 }] })
  assert.equal((await errorOf(stream)).code, status.DEADLINE_EXCEEDED)
}

async function canceledStream(client: TestClient): Promise<void> {
  const stream = client.fullDuplexCall()
  stream.write({ responseParameters: [{ size: 1 }, { size: 1, intervalUs: 500_000 }] })
  await once(stream, 'data')
  stream.cancel()
  assert.equal((await errorOf(stream)).code, status.CANCELLED)
  await emptyCall(client)
}

async function specialMessage(client: TestClient): Promise<void> {
  const responseStatus = { code: status.UNKNOWN, message: SPECIAL_MESSAGE }
  const expected = { code: status.UNKNOWN, details: SPECIAL_MESSAGE }
  await assert.rejects(call(client, { responseStatus }), expected)
  const stream = client.fullDuplexCall()
  stream.write({ responseStatus })
  const { code, details } = await errorOf(stream)
  assert.deepEqual({ code, details }, expected)
}

async function echoedMetadata(client: TestClient): Promise<void> {
  const sent = new Metadata()
  const bytes = Buffer.of(0, 10, 255)
  sent.set('x-grpc-test-echo-initial', 'initial')
  sent.set('x-grpc-test-echo-trailing-bin', bytes)
  let unary: ClientUnaryCall | undefined
  const answered = new Promise((resolve) => (unary = client.unaryCall({ responseSize: 1 }, sent, resolve)))
  const [[headers], [end]] = (await Promise.all([once(unary!, 'metadata'), once(unary!, 'status')])) as [
    [Metadata],
    [{ metadata: Metadata }],
  ]
  assert.equal(await answered, null)
  assert.deepEqual(headers.get('x-grpc-test-echo-initial'), ['initial'])
  assert.deepEqual(end.metadata.get('x-grpc-test-echo-trailing-bin'), [bytes])
}

async function manyCalls(client: TestClient): Promise<void> {
  const payload = { body: new Uint8Array(5000) }
  const sizes = Array.from({ length: 500 }, (_, i) => 1000 + i)
  const responses = await Promise.all(sizes.map((responseSize) => call(client, { payload, responseSize })))
  assert.deepEqual(responses.map(bodySize), sizes)
}

async function errorOf(stream: ClientDuplexStream<StreamingRequest, Response>): Promise<ServiceError> {
  stream.resume()
  const [error] = (await once(stream, 'error')) as [ServiceError]
  return error
}
