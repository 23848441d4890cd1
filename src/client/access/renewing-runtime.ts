import { queueMicrotask, waitAtMost } from '../../common/clock.ts'
import { AbortedError, UnavailableError } from '../../common/errors.ts'
import { HeldStream } from '../../rpc/held-stream.ts'
import type { MessageListener, MessageStream, StreamStatus } from '../../rpc/message-stream.ts'
import { status } from '../../rpc/status.ts'
import { listenForAbort } from '../calls/abort-signals.ts'
import { refusesToken, type RenewingLogin } from './credentials.ts'
import type { Connector, Runtime } from '../network/runtime.ts'
import { TokenRenewal } from './token-renewal.ts'

/** Ends a stream that the client replaces by itself, through no fault of the node. */
export const TOKEN_RENEWED: StreamStatus = Object.freeze({
  code: status.UNAVAILABLE,
  details: 'the login token was renewed',
})

/**
 * Wraps a runtime so that its calls and streams carry the login's current token. Throws InvalidArgumentError.
 *
 * @param headers the object from which its connector reads the headers of each call
 */
export function renewingRuntime(
  runtime: Runtime,
  login: RenewingLogin,
  headers: Record<string, string>,
): Runtime {
  const inner = runtime.connector
  const renewal = new TokenRenewal(login, headers, runtime.clock)
  const withToken =
    <Request, Response>(
      call: (
        endpoint: string,
        request: Request,
        timeoutMs: number,
        signal?: AbortSignal,
      ) => Promise<Response>,
    ): typeof call =>
    (endpoint, request, timeoutMs, signal) =>
      callWithToken(runtime, renewal, timeoutMs, signal, (remainingMs) =>
        call(endpoint, request, remainingMs, signal),
      )
  const connector: Connector = {
    demote: (endpoint) => inner.demote?.(endpoint),
    connect: (endpoint, listener) =>
      new RenewingStream((each) => inner.connect(endpoint, each), listener, renewal, true),
    // A node ends a watch's stream when its token expires, and the watch resumes.
    watch: (endpoint, listener, dialedAfter) =>
      new RenewingStream((each) => inner.watch(endpoint, each, dialedAfter), listener, renewal, false),
    // This needs no login.
    status: (...args) => inner.status(...args),
    askMembers: withToken(inner.askMembers.bind(inner)),
    issueToken: withToken(inner.issueToken.bind(inner)),
    transferLeadership: withToken(inner.transferLeadership.bind(inner)),
  }
  return { ...runtime, connector, renewal }
}

/** Makes a unary call, and repeats it once if its token is refused and the source has another. */
async function callWithToken<Response>(
  { clock, keepAlive }: Runtime,
  renewal: TokenRenewal,
  timeoutMs: number,
  signal: AbortSignal | undefined,
  call: (remainingMs: number) => Promise<Response>,
): Promise<Response> {
  const deadline = clock.now() + timeoutMs
  const remainingMs = (): number => Math.max(1, Math.ceil(deadline - clock.now()))
  const waitFor = async (source: Promise<unknown>): Promise<void> => {
    let release: (() => void) | undefined
    const done = new Promise<void>((resolve) => {
      void source.then(() => resolve())
      if (signal?.aborted) resolve()
      else release = signal && listenForAbort(signal, resolve)
    })
    keepAlive?.begin()
    await waitAtMost(clock, remainingMs(), done)
    keepAlive?.end()
    release?.()
    if (signal?.aborted) throw new AbortedError('the call was aborted', { cause: signal.reason })
  }
  const due = renewal.poll()
  if (due !== undefined) await waitFor(due)
  const problem = due === undefined ? renewal.failure : renewal.outage
  if (problem !== undefined) throw new UnavailableError(problem)
  const { token } = renewal
  try {
    return await call(remainingMs())
  } catch (error) {
    if (!refusesToken(error)) throw error
    await waitFor(renewal.refresh(token))
    if (renewal.token === token) throw error
    return call(remainingMs())
  }
}

/**
 * A stream that holds its messages back while there is no valid token. A stream cannot change its token, so one that
 * `isReplaced` closes when there is a newer one. The client then reconnects, and retries in the same session.
 */
class RenewingStream extends HeldStream {
  readonly #dial: (listener: MessageListener) => MessageStream
  readonly #listener: MessageListener
  readonly #renewal: TokenRenewal
  readonly #isReplaced: boolean
  /** The actions that wait for a renewal. */
  #held: ((stream: MessageStream) => void)[] | undefined

  constructor(
    dial: (listener: MessageListener) => MessageStream,
    listener: MessageListener,
    renewal: TokenRenewal,
    isReplaced: boolean,
  ) {
    super()
    this.#dial = dial
    this.#listener = listener
    this.#renewal = renewal
    this.#isReplaced = isReplaced
    this.perform(() => {})
  }

  override abort(): void {
    this.#renewal.listeners.delete(this.#onRenewed)
    super.abort()
  }

  protected override perform(action: (stream: MessageStream) => void): void {
    const renewal = this.#renewal.poll()
    if (this.#held !== undefined) return void this.#held.push(action)
    if (renewal === undefined) return this.#run(action)
    this.#held = [action]
    void renewal.then(() => {
      const held = this.#held!
      this.#held = undefined
      for (const each of held) this.#run(each)
    })
  }

  #run(action: (stream: MessageStream) => void): void {
    if (this.isAborted) return
    const { failure } = this.#renewal
    // Events are never delivered synchronously.
    if (failure !== undefined)
      return queueMicrotask(() => this.#close({ code: status.UNAVAILABLE, details: failure }))
    action((this.inner ??= this.#open()))
  }

  #open(): MessageStream {
    const listener = this.#listener
    const { token } = this.#renewal
    if (this.#isReplaced) this.#renewal.listeners.add(this.#onRenewed)
    return this.#dial({
      begun: () => listener.begun?.(),
      arriving: () => listener.arriving?.(),
      left: (bytes) => listener.left?.(bytes),
      message: (bytes) => listener.message(bytes),
      closed: (failure) => {
        this.abort()
        // A proxy that checks tokens refuses the whole stream, which the client then opens again.
        if (failure?.code === status.UNAUTHENTICATED) void this.#renewal.refresh(token)
        listener.closed(failure)
      },
    })
  }

  readonly #onRenewed = (): void => this.#close(TOKEN_RENEWED)

  #close(failure: StreamStatus): void {
    if (this.isAborted) return
    this.abort()
    this.#listener.closed(failure)
  }
}
