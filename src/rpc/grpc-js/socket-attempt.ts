import type { ChannelCredentials, ChannelOptions, Client, experimental } from '@grpc/grpc-js'
import { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import type { SocketAttempt } from '../hosts.ts'
import { asBytes } from './call.ts'
import type { Grpc } from './metadata.ts'

/** The scheme of our resolver, and the channel option from which it takes the address. */
const SCHEME = 'balsa-address'

/**
 * grpc-js passes a resolver's address to `net.connect`, so this one can add a signal. Nothing else cancels an attempt to
 * reach a machine that drops packets.
 */
export function registerResolver({ experimental }: Grpc): void {
  class FixedResolver implements experimental.Resolver {
    readonly updateResolution: () => void
    readonly destroy: () => void
    constructor(_target: unknown, listener: experimental.ResolverListener, options: ChannelOptions) {
      const pending = [{ addresses: [options[SCHEME] as experimental.SubchannelAddress] }]
      this.updateResolution = () =>
        process.nextTick(() => {
          if (pending.length > 0) listener({ ok: true, value: pending.splice(0) }, {}, null, '')
        })
      // A late result would revive a closed channel, which would then redial forever.
      this.destroy = () => void pending.pop()
    }
    static getDefaultAuthority = (): string => 'localhost'
  }
  experimental.registerResolver(SCHEME, FixedResolver)
}

/**
 * A grpc-js channel for exactly one connection. grpc-js opens the socket, and lends it out at the point where it would
 * start TLS, so that the certificates are checked by the same code on both stacks.
 */
export class ChannelAttempt extends EventEmitter implements SocketAttempt {
  readonly client: Client
  /** Gives the socket back to grpc-js. Set from when it is connected until the attempt is destroyed. */
  proceed: ((stream: Duplex, isSecure: boolean) => void) | undefined
  readonly #abort = new AbortController()
  #socket: Socket | undefined
  #isDestroyed = false

  /** Besides the events of a `SocketAttempt`, it emits `ready`, and `ended` once it can start no more calls. */
  constructor(grpc: Grpc, host: string, port: number, options: ChannelOptions) {
    super()
    const address = { host, port, signal: this.#abort.signal }
    const credentials = lendingCredentials(grpc, (socket) => this.#lend(socket))
    this.client = new grpc.Client(`${SCHEME}:peer`, credentials, { ...options, [SCHEME]: address })
    const channel = this.client.getChannel()
    const { CONNECTING, READY, TRANSIENT_FAILURE } = grpc.connectivityState
    const onChange = (): void => {
      if (this.#isDestroyed) return
      const state = channel.getConnectivityState(false)
      if (this.#socket === undefined && state === TRANSIENT_FAILURE) return this.#reportFailure(host, port)
      if (this.#socket !== undefined && state !== CONNECTING && state !== READY)
        return void this.emit('ended')
      channel.watchConnectivityState(state, Infinity, onChange)
      if (state === READY) process.nextTick(() => this.emit('ready'))
    }
    channel.getConnectivityState(true)
    onChange()
  }

  destroy(): void {
    if (this.#isDestroyed) return
    this.#isDestroyed = true
    this.proceed = undefined
    this.client.close()
    // grpc-js may be about to call `net.connect`, which leaks a socket if the signal is already aborted.
    if (this.#socket === undefined) setImmediate(() => this.#abort.abort())
    else this.#socket.destroy()
  }

  #lend(socket: Socket): Promise<experimental.SecureConnectResult> {
    socket.on('error', () => {})
    if (this.#isDestroyed || this.#socket !== undefined)
      return Promise.reject(new Error('the connection has ended'))
    this.#socket = socket
    const lent = new Promise<experimental.SecureConnectResult>((resolve) => {
      this.proceed = (stream, secure) => resolve({ socket: stream as Socket, secure })
    })
    this.emit('connect', socket)
    return lent
  }

  /** grpc-js reveals the cause only in the status of a call, which cannot leave this process. */
  #reportFailure(address: string, port: number): void {
    this.client.makeUnaryRequest('/', asBytes, asBytes, Buffer.alloc(0), (error) => {
      if (this.#isDestroyed) return
      const [, code] = /\bconnect (E[A-Z]+)/.exec(error!.details) ?? []
      const [, cause = error!.details] =
        /Last error: Error: (.*)\. Resolution note/.exec(error!.details) ?? []
      this.destroy()
      this.emit('error', Object.assign(new Error(cause), { code, syscall: 'connect', address, port }))
    })
  }
}

function lendingCredentials(
  grpc: Grpc,
  connect: experimental.SecureConnector['connect'],
): ChannelCredentials {
  const none = grpc.CallCredentials.createEmpty()
  let attempts = 0
  class LendingCredentials extends grpc.ChannelCredentials {
    _isSecure = () => false
    _equals = (other: ChannelCredentials): boolean => other === this
    _createSecureConnector = () => ({
      connect,
      // After a failure, grpc-js would dial once more, even if the channel has been closed.
      waitForReady: () =>
        attempts++ === 0 ? Promise.resolve() : Promise.reject(new Error('the connection has ended')),
      getCallCredentials: () => none,
      destroy() {},
    })
  }
  return new LendingCredentials()
}
