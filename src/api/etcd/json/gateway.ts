import { isUtf8 } from 'node:buffer'
import type { PackageDefinition } from '@grpc/proto-loader'
import { status } from '../../../rpc/status.ts'
import { accountOf, readBody, type PlainRequest, type PlainResponse } from '../../../rpc/plain-request.ts'
import { authorizationIn, needsLeader, traceIn } from '../../../rpc/caller-headers.ts'
import type { CallStatus } from '../../../rpc/trailers.ts'
import { concatParts, type OutgoingMessage, sizeOf } from '../../../rpc/message-framing.ts'
import { Priority } from '../../../common/scheduler.ts'
import type { ResponseBody, UnaryCall } from '../../../rpc/unary-call.ts'
import { ETCD_CLUSTER_VERSION, ETCD_VERSION } from '../admin/maintenance.ts'
import { type Method, methodsOf } from '../messages.ts'
import type { EtcdServices } from '../services.ts'
import { type BodyPool, BodyWriter } from './body-writer.ts'
import { JsonCodec } from './codec.ts'
import { cutOff, mustCutOff, needsCurrentReads } from './client-quirks.ts'
import { HTTP_PATHS } from './paths.ts'
import { JsonError } from './tokens.ts'
import { type Chunk, JsonResponses } from './responses.ts'
import type { Caller, IncomingListener } from '../../../rpc/message-stream.ts'
import type { EtcdStream } from '../calls.ts'
import { CountedCall } from '../../../rpc/counted-call.ts'
import type { Handlers } from '../../../requests/interceptors.ts'
import { unhealthyReason } from '../admin/health.ts'
import { type ErrorHandler, guarded, INTERNAL_MESSAGE } from '../../../common/error-handler.ts'
import { GuardedListener } from '../../../rpc/guarded-listener.ts'
import { AbortedError } from '../../../common/errors.ts'
import { unpooled } from '../../../common/unpooled.ts'
import { SHARED_BYTES } from '../../../wire/encoding/vector-writer.ts'

/** Request bodies of up to this many bytes are always accepted, regardless of the settings. */
const MIN_BODY_LIMIT = 4 * 1024 * 1024

/** A response of up to this many encoded bytes is sent in one write, with a Content-Length. */
const SMALL_BYTES = 64 * 1024

/** Extra bytes counted per queued message, for the objects that hold it. */
const MESSAGE_OVERHEAD = 1024

/** A large response is aborted if the client reads none of it for this long, in milliseconds. */
const STALL_TIMEOUT_MS = 30_000

const JSON_TYPE = 'application/json'
const TEXT_TYPE = 'text/plain; charset=utf-8'

const SERVICES = ['KV', 'Watch', 'Lease', 'Cluster', 'Maintenance', 'Auth'].map(
  (name) => `etcdserverpb.${name}`,
)

/** grpc-gateway's mapping from gRPC codes to HTTP statuses. All other codes map to 500. */
const HTTP_STATUS: Readonly<Record<number, number>> = {
  [status.CANCELLED]: 499,
  [status.INVALID_ARGUMENT]: 400,
  [status.DEADLINE_EXCEEDED]: 504,
  [status.NOT_FOUND]: 404,
  [status.ALREADY_EXISTS]: 409,
  [status.PERMISSION_DENIED]: 403,
  [status.UNAUTHENTICATED]: 401,
  [status.RESOURCE_EXHAUSTED]: 429,
  [status.FAILED_PRECONDITION]: 400,
  [status.ABORTED]: 409,
  [status.OUT_OF_RANGE]: 400,
  [status.UNIMPLEMENTED]: 501,
  [status.UNAVAILABLE]: 503,
}

interface Route {
  readonly method: Method
  readonly requestType: string
  readonly responseType: string
}

/**
 * Handles a request for etcd's JSON API. Returns false for any other request.
 *
 * @param path the path, without the query string
 */
export type JsonGateway = (path: string, request: PlainRequest, response: PlainResponse) => boolean

/** etcd's API for clients without gRPC: `POST /v3/…` with JSON, as in grpc-gateway, plus `/version` and `/health`. */
export function jsonGateway(
  { protos, node }: EtcdServices,
  services: Handlers<EtcdStream & CountedCall>,
  pool: BodyPool,
  onError: ErrorHandler,
): JsonGateway {
  const codec = new JsonCodec(protos)
  // Leave room for base64 and field names.
  const maxBytes = Math.max(MIN_BODY_LIMIT, 2 * node.deps.maxRequestBytes + 1024 * node.deps.maxTxnOps)
  const routes = routesOf(protos)
  const responses = new JsonResponses(codec)

  /** Parses the body. For a client-streaming method, it may contain several consecutive requests. Throws JsonError. */
  async function parseRequests(text: string, route: Route, { account }: Caller): Promise<Uint8Array[]> {
    const { method, requestType } = route
    if (!method.requestStream) return [method.requestSerialize(codec.read(requestType, text))]
    const messages = codec.readAll(requestType, text)
    const requests: Uint8Array[] = []
    const readNext = (): boolean => {
      const { done, value } = messages.next()
      if (done !== true) requests.push(method.requestSerialize(value))
      return done !== true
    }
    while (await pool.scheduler.result(Priority.Input, account, readNext));
    return requests
  }

  function respond(
    response: PlainResponse,
    type: string,
    message: OutgoingMessage,
    { account }: Caller,
  ): void {
    const chunks = responses.chunks(type, message)
    const bytes = sizeOf(message)
    if (bytes <= SMALL_BYTES) return sendText(response, 200, JSON_TYPE, [...chunks].join(''))
    if (response.destroyed) return
    node.budget.hold(response, bytes)
    const stallTimer = setTimeout(() => response.destroy(), STALL_TIMEOUT_MS).unref()
    response.once('close', () => clearTimeout(stallTimer))
    response.writeHead(200, { 'Content-Type': JSON_TYPE })
    const body = new BodyWriter(response, pool, account, () => void stallTimer.refresh())
    body.add(chunks, bytes)
    body.end()
  }

  async function call(route: Route, request: PlainRequest, response: PlainResponse): Promise<void> {
    const caller = callerOf(request, response)
    const { method, responseType } = route
    try {
      const body = await readBody(request, maxBytes)
      if (body === undefined) throw new JsonError(`the request body exceeds ${maxBytes} bytes`)
      if (!isUtf8(body)) throw new JsonError('proto: syntax error: invalid UTF-8')
      const requests = await parseRequests(body.toString(), route, caller)
      const stream = services.streams.get(method.path)
      if (stream !== undefined) {
        // The client has already disconnected, and the stream would never be notified.
        if (response.destroyed) return
        const toLine = (message: OutgoingMessage): IterableIterator<Chunk> =>
          responses.chunks(responseType, message, '{"result":', '}\n')
        const json = new JsonStream(request, response, caller, pool, toLine)
        stream(json)
        json.deliverRequests(requests)
        return
      }
      const local = new LocalCall(method.path, requests[0]!, caller, {
        respond: (message) => respond(response, responseType, message, caller),
        respondInSlices: (length) => respondInSlices(response, responseType, length, caller),
        fail: (failure) => sendError(response, failure, mustCutOff(request, failure.code)),
        onError,
      })
      services.unary.get(method.path)!(local)
    } catch (error) {
      if (error instanceof AbortedError) return void response.destroy()
      if (!(error instanceof JsonError)) throw error
      sendError(response, { code: status.INVALID_ARGUMENT, details: error.message })
    }
  }

  /** The read job that writes the slices holds its share of the node's budget, and stops if the client stalls. */
  function respondInSlices(
    response: PlainResponse,
    type: string,
    length: number,
    { account }: Caller,
  ): ResponseBody {
    const chunksOf = responses.inSlices(type, length)
    let onWritten = (): void => {}
    response.writeHead(200, { 'Content-Type': JSON_TYPE })
    const body = new BodyWriter(response, pool, account, () => {
      if (body.waitingBytes === 0) onWritten()
    })
    return {
      write(slice) {
        if (slice.length === 0) return undefined
        body.add(chunksOf(slice), slice.length)
        return new Promise((resolve) => (onWritten = resolve))
      },
      end: () => body.end(),
    }
  }

  return (path, request, response) => {
    const { method } = request
    if (path === '/version' || path === '/health') {
      if (method !== 'GET') sendText(response, 405, TEXT_TYPE, 'Method Not Allowed\n')
      else if (path === '/version') sendText(response, 200, JSON_TYPE, JSON.stringify(VERSIONS))
      else {
        const query = new URLSearchParams(request.url!.replace(/^[^?]*/, ''))
        const reason = unhealthyReason(node.deps.conditions(), query)
        const text = JSON.stringify({ health: String(reason === ''), reason })
        sendText(response, reason === '' ? 200 : 503, TEXT_TYPE, text)
      }
      return true
    }
    const [, rest] = /^\/v3(?:alpha|beta)?(\/.*)$/.exec(path) ?? []
    if (rest === undefined) return false
    const route = routes.get(`/v3${rest}`)
    if (route === undefined) sendError(response, { code: status.NOT_FOUND, details: 'Not Found' })
    else if (method !== 'POST')
      sendError(response, { code: status.UNIMPLEMENTED, details: 'Method Not Allowed' })
    else
      call(route, request, response).catch((error: unknown) => {
        onError(error)
        sendError(response, { code: status.INTERNAL, details: INTERNAL_MESSAGE })
      })
    return true
  }
}

const VERSIONS = Object.freeze({
  etcdserver: ETCD_VERSION,
  etcdcluster: ETCD_CLUSTER_VERSION,
  storage: ETCD_CLUSTER_VERSION,
})

/** Maps HTTP paths to methods. */
function routesOf(protos: PackageDefinition): ReadonlyMap<string, Route> {
  const routes = new Map<string, Route>()
  for (const service of [...SERVICES, 'v3lockpb.Lock', 'v3electionpb.Election']) {
    for (const method of Object.values(methodsOf(protos, service))) {
      const { requestType, responseType } = method as unknown as {
        readonly requestType: { readonly type: { readonly name: string } }
        readonly responseType: { readonly type: { readonly name: string } }
      }
      const [packageName] = service.split('.')
      const route = {
        method,
        requestType: `${packageName}.${requestType.type.name}`,
        responseType: `${packageName}.${responseType.type.name}`,
      }
      for (const path of HTTP_PATHS[method.path] ?? []) routes.set(path, route)
    }
  }
  return routes
}

/** Creates the caller for a request. It is canceled if the client disconnects before the response is complete. */
function callerOf(request: PlainRequest, response: PlainResponse): Caller {
  let cancelListener: (() => void) | undefined
  response.once('close', () => {
    if (!response.writableFinished) cancelListener?.()
  })
  const account = accountOf(request)
  const { socket } = request
  return {
    account,
    address: account?.address,
    connection: account?.number,
    authorization: authorizationIn(headersOf(request)),
    needsLeader: needsLeader(headersOf(request)),
    needsCurrentReads: needsCurrentReads(request),
    outlastsOutage: !needsLeader(headersOf(request)) && !needsCurrentReads(request),
    trace: traceIn(headersOf(request)),
    traceHeaders: headersOf(request),
    get cancelled() {
      return response.destroyed
    },
    // An HTTP client cancels by closing its connection, so only an error shows that it broke.
    get disconnected() {
      return Boolean(socket?.errored)
    },
    onCancel: (listener) => void (cancelListener = listener),
  }
}

function sendError(response: PlainResponse, { code, details }: CallStatus, isCutOff = false): void {
  const [httpStatus, text] = [HTTP_STATUS[code] ?? 500, JSON.stringify({ code, message: details })]
  if (!isCutOff || response.headersSent) return sendText(response, httpStatus, JSON_TYPE, text)
  response.writeHead(httpStatus, { 'Content-Type': JSON_TYPE })
  cutOff(response, text)
}

function sendText(response: PlainResponse, code: number, type: string, text: string): void {
  // Drop the connection, because ending the body normally would make it look complete.
  if (response.headersSent) return void response.destroy()
  response.writeHead(code, { 'Content-Type': type, 'Content-Length': Buffer.byteLength(text) })
  response.end(text)
}

/** Exposes HTTP headers as gRPC metadata. Like etcd's gateway, also accepts the `grpc-metadata-` prefix. */
export function headersOf({ headers }: PlainRequest): EtcdStream['context']['headers'] {
  return { get: (name) => [headers[name] ?? headers[`grpc-metadata-${name}`]].flat()[0] }
}

/** A stream for a JSON client: all requests arrive in one body, and each response is one line. */
class JsonStream extends CountedCall implements EtcdStream {
  readonly context: EtcdStream['context']
  readonly traceHeaders: EtcdStream['context']['headers']
  readonly authorization: string | undefined
  readonly connection: Caller['connection']
  readonly address: string | undefined
  readonly account: Caller['account']
  readonly outlastsOutage: boolean
  readonly #request: PlainRequest
  readonly #response: PlainResponse
  readonly #body: BodyWriter
  readonly #toLine: (message: OutgoingMessage) => IterableIterator<Chunk>
  #listener: IncomingListener | undefined
  #requests: readonly Uint8Array[] = []
  /** The number of requests delivered to the service so far. */
  #delivered = 0
  #isPaused = false
  #hasEnded = false

  /** @param toLine converts a response to a line of JSON */
  constructor(
    request: PlainRequest,
    response: PlainResponse,
    { account, address, authorization, connection, outlastsOutage }: Caller,
    pool: BodyPool,
    toLine: (message: OutgoingMessage) => IterableIterator<Chunk>,
  ) {
    super(pool.onError)
    this.traceHeaders = headersOf(request)
    this.context = { headers: this.traceHeaders }
    this.authorization = authorization
    this.outlastsOutage = outlastsOutage === true
    this.#request = request
    this.#response = response
    this.connection = connection
    this.address = address
    this.account = account
    this.#toLine = toLine
    this.#body = new BodyWriter(response, pool, account, () => this.#listener?.left?.(0))
    response.on('close', () => {
      this.reportEnd(status.CANCELLED)
      this.#listener?.closed(undefined)
    })
  }

  /** Delivers the requests to the service, which may pause delivery. */
  deliverRequests(requests: readonly Uint8Array[]): void {
    this.#requests = requests
    this.receivedBytes = sizeOf(requests)
    this.#deliver()
  }

  #deliver(): void {
    while (!this.#isPaused && this.#delivered < this.#requests.length)
      this.#listener?.message(this.#requests[this.#delivered++]!)
    if (this.#isPaused || this.#hasEnded) return
    this.#hasEnded = true
    this.#requests = []
    this.#listener?.ended()
  }

  listen(listener: IncomingListener): void {
    this.#listener = new GuardedListener(listener, this)
  }

  get unsentBytes(): number {
    return this.#body.waitingBytes
  }

  get progress(): number {
    return this.#body.steps
  }

  get congested(): boolean {
    return this.#body.congested
  }

  get full(): boolean {
    return false
  }

  /** Headers are deferred until the first response, so that an earlier failure still gets its own HTTP status. */
  sendHeaders(): void {}

  #writeHead(code: number): void {
    if (!this.#response.headersSent) this.#response.writeHead(code, { 'Content-Type': 'application/json' })
  }

  send(message: OutgoingMessage): void {
    this.account?.touch()
    this.sentBytes += sizeOf(message)
    this.#writeHead(200)
    // Behind other messages, it may wait for as long as the client does not read. Watches share the large ones.
    const needsCopy = this.#body.waitingBytes > 0 && sizeOf(message) < SHARED_BYTES
    const queued = needsCopy ? unpooled(concatParts(message)) : message
    this.#body.addAsSingleChunk(() => this.#toLine(queued), sizeOf(queued) + MESSAGE_OVERHEAD)
  }

  end(): void {
    this.finish({ code: status.OK, details: '' })
  }

  fail(failure: CallStatus): void {
    this.finish(failure)
  }

  finish(finalStatus: CallStatus): void {
    const { code, details } = finalStatus
    this.reportIfUnexpected(finalStatus)
    this.reportEnd(code)
    this.#writeHead(code === status.OK ? 200 : (HTTP_STATUS[code] ?? 500))
    if (code !== status.OK)
      this.#body.addAsSingleChunk(
        () => [`${JSON.stringify({ error: { code, message: details } })}\n`].values(),
        0,
      )
    this.#body.end(!mustCutOff(this.#request, code))
  }

  abort(): void {
    this.#listener = undefined
    this.#response.destroy()
  }

  pause(): void {
    this.#isPaused = true
  }

  resume(): void {
    if (!this.#isPaused) return
    this.#isPaused = false
    this.#deliver()
  }
}

type CallCallbacks = Pick<LocalCall, 'respond' | 'respondInSlices' | 'fail'> & {
  readonly onError: ErrorHandler
}

/** A unary call made in-process on behalf of a caller that used another protocol. */
class LocalCall extends CountedCall implements UnaryCall {
  readonly path: string
  request: Uint8Array
  readonly forwarded = false
  readonly isNode = false
  readonly congested = false
  readonly needsLeader: boolean
  readonly needsCurrentReads: boolean
  readonly outlastsOutage: boolean
  readonly connection: Caller['connection']
  readonly address: string | undefined
  readonly account: Caller['account']
  readonly deadline: number
  readonly peerName: string | undefined
  readonly authorization: string | undefined
  readonly trace: Caller['trace']
  readonly traceHeaders: Caller['traceHeaders']
  readonly #callbacks: CallCallbacks
  #cancelListener: (() => void) | undefined
  readonly #caller: Caller

  /** @param callbacks the functions that complete the call */
  constructor(path: string, request: Uint8Array, caller: Caller, callbacks: CallCallbacks) {
    super(callbacks.onError)
    this.receivedBytes = request.length
    this.path = path
    this.request = request
    this.connection = caller.connection
    this.address = caller.address
    this.account = caller.account
    this.deadline = caller.deadline ?? Infinity
    this.needsLeader = caller.needsLeader ?? false
    this.needsCurrentReads = caller.needsCurrentReads ?? false
    this.outlastsOutage = caller.outlastsOutage ?? false
    this.peerName = caller.peerName
    this.authorization = caller.authorization
    this.trace = caller.trace
    this.traceHeaders = caller.traceHeaders
    this.#callbacks = callbacks
    this.#caller = caller
    caller.onCancel?.(() => {
      this.reportEnd(status.CANCELLED)
      this.#cancelListener?.()
    })
  }

  respond(response: OutgoingMessage): void {
    this.sentBytes += sizeOf(response)
    this.reportEnd(status.OK)
    this.#callbacks.respond(response)
  }

  respondInSlices(length: number): ResponseBody {
    const body = this.#callbacks.respondInSlices(length)
    return {
      write: (bytes) => {
        this.sentBytes += bytes.length
        return body.write(bytes)
      },
      end: () => {
        this.reportEnd(status.OK)
        body.end()
      },
    }
  }

  fail(failure: CallStatus): void {
    this.reportIfUnexpected(failure)
    this.reportEnd(failure.code)
    this.#callbacks.fail(failure)
  }

  get cancelled(): boolean {
    return this.#caller.cancelled === true
  }

  get disconnected(): boolean {
    return this.#caller.disconnected === true
  }

  onCancel(listener: () => void): void {
    this.#cancelListener = guarded(listener, this.#callbacks.onError)
  }
}
