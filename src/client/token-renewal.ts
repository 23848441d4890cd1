import { resolve } from 'node:path'
import { queueMicrotask } from '../clock.ts'
import { InvalidArgumentError, UnavailableError } from '../errors.ts'
import type { MessageListener, MessageStream } from '../rpc/message-stream.ts'
import { status } from '../rpc/status.ts'
import { claimsIn } from '../wire/issuers.ts'
import { checkToken, readTokenFile, type RenewingLogin } from './credentials.ts'
import type { Connector } from './runtime.ts'

/** The source is asked at most this often. */
const MIN_INTERVAL_MS = 1000

/** A request that is sent this close to the expiry may arrive after it, so it waits for a renewal that is due. */
const MARGIN_MS = 1000

/** A function that has not returned by then is called again. */
const MAX_WAIT_MS = 30_000

/**
 * Keeps a client's authorization header current. Halfway through a token's remaining life, the next request triggers a
 * renewal, so an idle client needs no timer. Times are of the wall clock, like those in a token.
 */
export class TokenRenewal {
  token = ''
  /** Why the last renewal failed, if it did. */
  problem: string | undefined
  /** Called after a new token has arrived. */
  readonly listeners = new Set<() => void>()
  readonly #getToken: () => string | Promise<string>
  readonly #headers: Record<string, string>
  #expiresAt = 0
  #renewAt = 0
  #renewal: Promise<void> | undefined

  /** Throws InvalidArgumentError if a file has no token. */
  constructor(login: RenewingLogin, headers: Record<string, string>) {
    this.#headers = headers
    if ('tokenFile' in login && typeof login.tokenFile === 'string') {
      const path = resolve(login.tokenFile)
      this.#getToken = () => readTokenFile(path)
      this.#use(readTokenFile(path))
    } else if ('getToken' in login && typeof login.getToken === 'function')
      this.#getToken = () => login.getToken()
    else throw new InvalidArgumentError('login.tokenFile must be a path, and login.getToken a function')
  }

  /** True if the source has failed, and there is no token left to try. */
  get hasFailed(): boolean {
    return this.problem !== undefined && Date.now() >= this.#expiresAt
  }

  /** Starts a renewal if one is due. Returns a promise, which never rejects, only if requests must wait for it. */
  poll(): Promise<void> | undefined {
    const now = Date.now()
    if (now >= this.#renewAt) {
      this.#renewAt = now + MAX_WAIT_MS
      const renewal = (this.#renewal = this.#renew().finally(() => {
        if (this.#renewal === renewal) this.#renewal = undefined
      }))
    }
    return now < this.#expiresAt - MARGIN_MS ? undefined : this.#renewal
  }

  async #renew(): Promise<void> {
    const before = this.token
    try {
      const token = await Promise.resolve().then(this.#getToken)
      this.#use(checkToken(typeof token === 'string' ? token.trim() : token, 'the result of login.getToken'))
    } catch (error) {
      this.problem = `cannot get a token: ${error instanceof Error ? error.message : String(error)}`
      this.#renewAt = Date.now() + Math.max(MIN_INTERVAL_MS, (this.#expiresAt - Date.now()) / 8)
    }
    if (this.token !== before) for (const listener of this.listeners) listener()
  }

  #use(token: string): void {
    // The second part of Balsa's own tokens is the expiry.
    const seconds = Number(claimsIn(token)?.exp ?? token.split('.')[1])
    this.token = token
    this.problem = undefined
    this.#headers.authorization = `Bearer ${token}`
    this.#expiresAt = Number.isFinite(seconds) ? seconds * 1000 : 0
    this.#renewAt = Date.now() + Math.max(MIN_INTERVAL_MS, (this.#expiresAt - Date.now()) / 2)
  }
}

/** Wraps a connector whose headers `renewal` maintains. */
export function renewingConnector(inner: Connector, renewal: TokenRenewal): Connector {
  const withToken =
    <Args extends unknown[], Result>(call: (...args: Args) => Promise<Result>) =>
    async (...args: Args): Promise<Result> => {
      await renewal.poll()
      if (renewal.hasFailed) throw new UnavailableError(renewal.problem!)
      return call(...args)
    }
  return {
    connect: (endpoint, listener) =>
      new RenewingStream((each) => inner.connect(endpoint, each), listener, renewal, true),
    // A node ends a watch's stream when its token expires, and the watch resumes.
    watch: (endpoint, listener) =>
      new RenewingStream((each) => inner.watch(endpoint, each), listener, renewal, false),
    // This needs no login.
    status: (...args) => inner.status(...args),
    askMembers: withToken(inner.askMembers.bind(inner)),
    issueToken: withToken(inner.issueToken.bind(inner)),
    transferLeadership: withToken(inner.transferLeadership.bind(inner)),
  }
}

/**
 * A stream that holds its messages back while there is no valid token. A stream cannot change its token, so one that
 * `isReplaced` closes when there is a newer one. The client then reconnects, and retries in the same session.
 */
class RenewingStream implements MessageStream {
  readonly #dial: (listener: MessageListener) => MessageStream
  readonly #listener: MessageListener
  readonly #renewal: TokenRenewal
  readonly #isReplaced: boolean
  #inner: MessageStream | undefined
  /** The actions that wait for a renewal. */
  #held: ((stream: MessageStream) => void)[] | undefined
  #isClosed = false

  constructor(
    dial: (listener: MessageListener) => MessageStream,
    listener: MessageListener,
    renewal: TokenRenewal,
    isReplaced: boolean,
  ) {
    this.#dial = dial
    this.#listener = listener
    this.#renewal = renewal
    this.#isReplaced = isReplaced
    this.#do(() => {})
  }

  get unsentBytes(): number {
    return this.#inner?.unsentBytes ?? 0
  }

  send(message: Uint8Array): void {
    this.#do((stream) => stream.send(message))
  }

  flush(): void {
    this.#inner?.flush?.()
  }

  end(): void {
    this.#do((stream) => stream.end())
  }

  pause(): void {
    this.#do((stream) => stream.pause())
  }

  resume(): void {
    this.#do((stream) => stream.resume())
  }

  abort(): void {
    this.#isClosed = true
    this.#renewal.listeners.delete(this.#onRenewed)
    this.#inner?.abort()
  }

  #do(action: (stream: MessageStream) => void): void {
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
    if (this.#isClosed) return
    const { hasFailed, problem } = this.#renewal
    // Events are never delivered synchronously.
    if (hasFailed) return queueMicrotask(() => this.#close(problem!))
    action((this.#inner ??= this.#open()))
  }

  #open(): MessageStream {
    const listener = this.#listener
    if (this.#isReplaced) this.#renewal.listeners.add(this.#onRenewed)
    return this.#dial({
      begun: () => listener.begun?.(),
      arriving: () => listener.arriving?.(),
      left: (bytes) => listener.left?.(bytes),
      message: (bytes) => listener.message(bytes),
      closed: (failure) => {
        this.abort()
        listener.closed(failure)
      },
    })
  }

  readonly #onRenewed = (): void => this.#close('the login token was renewed')

  #close(details: string): void {
    if (this.#isClosed) return
    this.abort()
    this.#listener.closed({ code: status.UNAVAILABLE, details })
  }
}
