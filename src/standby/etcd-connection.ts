import { isIP } from 'node:net'
import type { Client, ClientDuplexStream, Metadata, ServiceError, VerifyOptions } from '@grpc/grpc-js'
import { dialTls } from '../client/access/credentials.ts'
import { type Clock, sleep, timeOfDay } from '../common/clock.ts'
import {
  CompactedError,
  isRateLimited,
  PermissionDeniedError,
  ResourceExhaustedError,
  UnauthenticatedError,
  UnavailableError,
} from '../common/errors.ts'
import { errors } from '../api/etcd/errors.ts'
import { loadEtcdProtos, type Method, methodsOf } from '../api/etcd/messages.ts'
import { splitAddress } from '../rpc/dialed-connection.ts'
import type { SourceAccess } from './source.ts'
import { credentialsForAddress } from '../workarounds/grpc-server-name.ts'
import { loadPackage } from '../workarounds/load-package.ts'
import { status } from '../rpc/status.ts'
import type { StreamStatus } from '../rpc/message-stream.ts'

/**
 * grpc-js has fixed windows, and on a slow link a call waits behind a whole one. Pages therefore have their own
 * connection. The watch stays with the small calls, whose timeouts reveal that its connection is dead. Only one
 * page is requested at a time, so the wide window holds no more than that page.
 */
const CHANNELS = Object.freeze({
  main: { windowBytes: 512 * 1024, timeoutMs: 8000 },
  bulk: { windowBytes: 8 * 1024 * 1024, timeoutMs: 60_000 },
})

type ChannelName = keyof typeof CHANNELS

/** The pause after `too many requests`, which comes without a hint, in milliseconds. */
const RATE_LIMIT_PAUSE_MS = 250

const CHANNEL_OPTIONS = Object.freeze({
  'grpc.max_receive_message_length': 64 * 1024 * 1024,
  // A new attempt must not inherit the previous one's dead socket or backoff.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.enable_http_proxy': 0,
  'grpc.service_config_disable_resolution': 1,
})

/** A connection to one etcd member. It authenticates automatically, and calls fail with Balsa errors. */
export class EtcdConnection {
  readonly #address: string
  readonly #clients: Readonly<Record<ChannelName, Client>>
  readonly #login: SourceAccess['login']
  readonly #clock: Clock
  readonly #calls = new Set<{ cancel(): void }>()
  #token: Promise<string | undefined> | undefined

  /** Throws InvalidArgumentError if the certificates are unusable. */
  constructor(address: string, { tls, login }: SourceAccess, clock: Clock) {
    const { Client, credentials } = loadPackage('grpc')
    const { host } = splitAddress(address)
    const secure = (options?: VerifyOptions) =>
      credentials.createFromSecureContext(dialTls(tls!).context, options)
    const security = !tls
      ? credentials.createInsecure()
      : isIP(host)
        ? credentialsForAddress(host, secure)
        : secure()
    this.#address = address
    const open = (channel: ChannelName): Client =>
      new Client(`dns:${address}`, security, {
        ...CHANNEL_OPTIONS,
        'grpc-node.flow_control_window': CHANNELS[channel].windowBytes,
      })
    this.#clients = { main: open('main'), bulk: open('bulk') }
    this.#login = login
    this.#clock = clock
  }

  /** Calls a unary method, such as `KV.Range`. */
  async unary<Response>(method: string, request: object, channel: ChannelName = 'main'): Promise<Response> {
    const login = this.#getToken()
    const token = await login
    try {
      return await this.#call(method, request, token, channel)
    } catch (error) {
      if (token === undefined || !(error instanceof UnauthenticatedError)) throw error
      // The token has expired. Concurrent calls that notice this share one new token.
      if (this.#token === login) this.#token = undefined
      return this.#call(method, request, await this.#getToken(), channel)
    }
  }

  /** Opens a `Watch.Watch` stream. The caller must cancel it. */
  async watch<Response>(): Promise<{
    send(request: object): void
    cancel(): void
    responses: AsyncIterable<Response>
  }> {
    const { path, requestSerialize, responseDeserialize } = methodOf('Watch.Watch')
    const metadata = metadataOf(await this.#getToken())
    const stream = this.#clients.main.makeBidiStreamRequest(
      path,
      requestSerialize,
      responseDeserialize,
      metadata,
    )
    this.#calls.add(stream)
    // Canceling also emits an error, possibly after the reader has gone.
    stream.on('error', () => this.#calls.delete(stream))
    return {
      send: (request) => void stream.write(request),
      cancel: () => stream.cancel(),
      responses: this.#read(stream),
    }
  }

  /** Tries a login without a name. `AuthStatus` would append an entry to etcd's log, and etcd 3.4 lacks it. */
  async requiresLogin(): Promise<boolean> {
    try {
      return (await this.#logIn({ user: '', password: '' })) !== undefined
    } catch (error) {
      if (error instanceof UnauthenticatedError) return true
      throw error
    }
  }

  /** Fails all calls in flight. */
  close(): void {
    for (const call of this.#calls) call.cancel()
    for (const client of Object.values(this.#clients)) client.close()
  }

  async *#read<Response>(stream: ClientDuplexStream<unknown, unknown>): AsyncIterable<Response> {
    try {
      yield* stream as AsyncIterable<Response>
    } catch (error) {
      throw this.#translateError(error as ServiceError)
    }
  }

  #getToken(): Promise<string | undefined> {
    return (this.#token ??= this.#logIn(this.#login))
  }

  async #logIn(login: SourceAccess['login']): Promise<string | undefined> {
    if (login === undefined) return undefined
    const request = { name: login.user, password: login.password }
    try {
      return (await this.#call<{ token: string }>('Auth.Authenticate', request, undefined, 'main')).token
    } catch (error) {
      const { cause } = error as { cause?: ServiceError }
      if (cause?.details === errors.authNotEnabled.message) return undefined
      throw error
    }
  }

  /** Waits out a rate limit until the connection is closed. Starting over would run into it again. */
  async #call<Response>(
    method: string,
    request: object,
    token: string | undefined,
    channel: ChannelName,
  ): Promise<Response> {
    for (;;) {
      try {
        return await this.#attempt(method, request, token, channel)
      } catch (error) {
        if (!isRateLimited(error)) throw error
        await sleep(this.#clock, RATE_LIMIT_PAUSE_MS)
      }
    }
  }

  #attempt<Response>(
    method: string,
    request: object,
    token: string | undefined,
    channel: ChannelName,
  ): Promise<Response> {
    const { path, requestSerialize, responseDeserialize } = methodOf(method)
    return new Promise((resolve, reject) => {
      const call = this.#clients[channel].makeUnaryRequest(
        path,
        requestSerialize,
        responseDeserialize,
        request,
        metadataOf(token),
        { deadline: timeOfDay() + CHANNELS[channel].timeoutMs },
        (error, response) => {
          this.#calls.delete(call)
          if (error) reject(this.#translateError(error))
          else resolve(response as Response)
        },
      )
      this.#calls.add(call)
    })
  }

  /** Different etcd errors share a status code, so their exact text is part of etcd's API. */
  #translateError(cause: ServiceError): Error {
    const { code, details }: StreamStatus = cause
    const message = `${this.#address}: ${details || cause.message}`.replace(/\.? Resolution note: $/, '')
    if (details === errors.compacted.message) return new CompactedError(message)
    if (
      code === status.UNAUTHENTICATED ||
      details === errors.authFailed.message ||
      details === errors.userEmpty.message
    )
      return new UnauthenticatedError(message)
    if (code === status.PERMISSION_DENIED) return new PermissionDeniedError(message)
    if (details === errors.tooManyRequests.message)
      return new ResourceExhaustedError(message, { reason: 'RATE_LIMITED' })
    if (code === status.RESOURCE_EXHAUSTED) return new ResourceExhaustedError(message)
    return new UnavailableError(message, { cause })
  }
}

function methodOf(fullName: string): Method {
  const [service, name] = fullName.split('.') as [string, string]
  return methodsOf(loadEtcdProtos(), `etcdserverpb.${service}`)[name]!
}

function metadataOf(token: string | undefined): Metadata {
  const { Metadata } = loadPackage('grpc')
  const metadata = new Metadata()
  // Otherwise a partitioned member would keep a watch open without ever sending events.
  metadata.set('hasleader', 'true')
  if (token !== undefined) metadata.set('token', token)
  return metadata
}
