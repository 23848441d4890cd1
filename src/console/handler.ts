import { BalsaError, GRPC_STATUS, InvalidArgumentError } from '../common/errors.ts'
import { UNTRUSTED } from '../kv/access/identity.ts'
import { ANY_USER } from '../kv/access/permissions.ts'
import { needsLogin, traceIn } from '../rpc/caller-headers.ts'
import { isLocalCall } from '../rpc/local-calls.ts'
import { accountOf, readBody, type PlainRequest, type PlainResponse } from '../rpc/plain-request.ts'
import { status as grpcStatus } from '../rpc/status.ts'
import type { Span, Tracer } from '../rpc/tracer.ts'
import type { Account } from '../requests/rate-limits/account.ts'
import { tooBusy } from '../replica/refusals.ts'
import { toError } from '../wire/errors/error-detail.ts'
import type { Api, Failure } from './api.ts'
import { fileHandler } from './files.ts'
import type { ConsoleCaller, ConsoleDeps } from './method.ts'
import { CLASSES, consoleMethods } from './methods.ts'
import { INTERNAL_MESSAGE } from '../common/error-handler.ts'

const API = '/console/api/'

const PUBLIC_METHODS: ReadonlySet<string> = new Set<keyof Api>(['session', 'login'])

/** The HTTP status for each error code. All others map to 503. */
const HTTP_STATUS: Partial<Record<Failure['code'], number>> = {
  INVALID_ARGUMENT: 400,
  UNAUTHENTICATED: 401,
  PERMISSION_DENIED: 403,
  COMPACTED: 410,
  RESOURCE_EXHAUSTED: 429,
  INTERNAL: 500,
}

/** The reads whose responses hold values. */
const VALUE_READS: ReadonlySet<string> = new Set<keyof Api>(['readKey', 'keyChange'])

const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\])(:\d+)?$/

/** Handles a request for /console or a path under it. Disallowed origins have already been rejected. */
export type ConsoleHandler = (path: string, request: PlainRequest, response: PlainResponse) => Promise<void>

/** Returns the handler for the console's static files and API methods. */
export function consoleHandler(deps: ConsoleDeps): ConsoleHandler {
  const methods = new Map<string, (request: object, caller: ConsoleCaller) => unknown>(
    Object.entries(consoleMethods(deps)),
  )
  const sendFile = fileHandler()
  // Leaves room for base64 and for the fields around a value.
  const maxBytes = 2 * deps.config.maxRequestBytes + 64 * 1024

  return async (path, request, response) => {
    if (!path.startsWith(API)) return sendFile(path, request, response)
    const name = path.slice(API.length)
    const method = methods.get(name)
    if (method === undefined)
      return fail(response, { code: 'INVALID_ARGUMENT', message: 'unknown API method: reload the page' }, 404)
    if (request.method !== 'POST') {
      response.setHeader('Allow', 'POST')
      return fail(response, { code: 'INVALID_ARGUMENT', message: 'use POST' }, 405)
    }
    if (request.headers.origin === undefined)
      return fail(response, { code: 'PERMISSION_DENIED', message: 'missing Origin header' })
    const span = deps.tracer && startSpan(deps.tracer, name, request)
    try {
      const unknown = callerOf(request, response, span)
      const { account, user, ...ticket } = await deps.admission.admit(unknown, CLASSES[name as keyof Api], 0)
      const refusal = await ticket.refusal
      if (refusal !== undefined) throw toError(refusal, { write: false })
      checkLogin(deps, name, user)
      const body = await readJson(request, maxBytes, account)
      if (VALUE_READS.has(name)) await admit(deps.budget, response)
      // The client decides how long its body takes, and may have lost access in the meantime.
      const caller = Object.assign(unknown, { user: await deps.admission.callers.userOf(unknown) })
      checkLogin(deps, name, caller.user)
      if (needsLogin(caller) && !deps.replica.accessControl.enabled)
        throw toError(UNTRUSTED, { write: false })
      const sentBytes = send(response, 200, await method(body, caller))
      deps.budget.hold(response, sentBytes)
      account?.bytes.take(sentBytes)
      span?.end(grpcStatus.OK)
    } catch (error) {
      const code = error instanceof BalsaError ? GRPC_STATUS[error.code] : 'INTERNAL'
      if (code === 'INTERNAL' && !response.destroyed) deps.onError(error)
      span?.end(grpcStatus[response.destroyed ? 'CANCELLED' : code])
      fail(response, error instanceof BalsaError ? error : { code: 'INTERNAL', message: INTERNAL_MESSAGE })
    }
  }
}

function checkLogin({ replica }: ConsoleDeps, method: string, user: ConsoleCaller['user']): void {
  // Without the cluster's data, a node cannot even determine whether a login is required.
  const refusal =
    replica.servingGuard.refusal ??
    (PUBLIC_METHODS.has(method) ? undefined : replica.accessControl.refusalOf(user, ANY_USER))
  if (refusal !== undefined) throw toError(refusal, { write: false })
}

/** Waits for room in the budget, and keeps it until the response closes. All browsers count as one connection. */
function admit(budget: ConsoleDeps['budget'], response: PlainResponse): Promise<void> {
  return new Promise((resolve, reject) => {
    const refuse = (): void => reject(toError(tooBusy(), { write: false }))
    if (response.destroyed) return refuse()
    const user = { connection: API, evict: () => void response.destroy() }
    const admitted = (): void => {
      const timer = budget.awaitClient(user)
      response.once('close', () => timer.cancel())
      resolve()
    }
    response.once('close', () => {
      budget.release(user)
      refuse()
    })
    if (budget.tryAdmit(user)) admitted()
    else if (!budget.enqueue(user, admitted)) refuse()
  })
}

function startSpan(tracer: Tracer, name: string, request: PlainRequest): Span {
  const traceHeaders = { get: (header: string) => request.headers[header]?.toString() }
  const caller = { traceHeaders, trace: traceIn(traceHeaders), address: accountOf(request)?.address }
  return tracer.startSpan('console', `balsa.Console/${name}`, caller)
}

function callerOf(
  request: PlainRequest,
  response: PlainResponse,
  span: Span | undefined,
): Omit<ConsoleCaller, 'user'> {
  const controller = new AbortController()
  const { signal } = controller
  response.once('close', () => {
    if (!response.writableFinished) controller.abort()
  })
  const isLoopback = usesLoopback(request)
  const pageOrigin = request.headers.origin!
  const isSecure = isLoopback || pageOrigin.startsWith('https://')
  const authorization = isSecure ? request.headers.authorization : undefined
  const account = accountOf(request)
  let onCanceled: (() => void) | undefined
  signal.addEventListener('abort', () => onCanceled?.())
  return {
    account,
    address: account?.address,
    authorization,
    pageOrigin,
    isSecure,
    isLoopback,
    isLocal: isLoopback && isOwnLocalPage(request),
    signal,
    span,
    get cancelled() {
      return signal.aborted
    },
    onCancel: (run) => void (onCanceled = run),
  }
}

/**
 * Uses the address in the browser, because the socket is misleading in both directions: a local proxy may be reached
 * over an unencrypted network, and a container port published on loopback is reached through a bridge.
 */
function usesLoopback({ headers: { origin = '', host = '' } }: PlainRequest): boolean {
  return LOOPBACK.test(origin.replace(/^https?:\/\//, '')) && LOOPBACK.test(host)
}

/**
 * True for this node's own page in a browser on the same machine, which may do what a local program may. Any remote
 * program can send loopback headers, so the socket must agree.
 */
function isOwnLocalPage(request: PlainRequest): boolean {
  const { origin, ...headers } = request.headers
  const remoteAddress = accountOf(request)?.socket?.remoteAddress
  return (
    remoteAddress !== undefined &&
    origin?.replace(/^https?:\/\//, '') === headers.host &&
    isLocalCall({ remoteAddress }, { get: (name) => headers[name]?.toString() })
  )
}

async function readJson(
  request: PlainRequest,
  maxBytes: number,
  account: Account | undefined,
): Promise<object> {
  const text = (await readBody(request, maxBytes))?.toString()
  account?.bytes.take(text?.length ?? maxBytes)
  if (text === undefined)
    throw new InvalidArgumentError(`the request is larger than ${maxBytes} bytes`, {
      reason: 'REQUEST_TOO_LARGE',
    })
  if (!text.trimStart().startsWith('{')) throw new InvalidArgumentError('the request must be a JSON object')
  try {
    return JSON.parse(text) as object
  } catch {
    // The parser's message would quote the text, which may contain a password.
    throw new InvalidArgumentError('the request is not valid JSON')
  }
}

function fail(
  response: PlainResponse,
  { code, reason, message, outcomeUnknown }: Failure,
  status = HTTP_STATUS[code] ?? 503,
): void {
  if (!response.headersSent) send(response, status, { code, reason, message, outcomeUnknown })
}

/** Returns the length of the body. */
function send(response: PlainResponse, status: number, body: unknown): number {
  if (response.destroyed) return 0
  // A socket would keep both a string and its own copy.
  const bytes = Buffer.from(JSON.stringify(body))
  response.writeHead(status, {
    'Content-Type': 'application/json',
    'Content-Length': bytes.length,
    'Cache-Control': 'no-store',
    'X-Content-Type-Options': 'nosniff',
  })
  response.end(bytes)
  return bytes.length
}
