import type { Socket } from 'node:net'
import { Hosts, type HostConnection, type HostListener } from './hosts.ts'
import { http1StatusOf } from './http-responses.ts'
import { Connection, type ConnectionListener } from './http2/connection.ts'
import { encodeHeaders, type Field } from './http2/hpack.ts'
import type { CallStream, StreamListener } from './http2/stream.ts'
import { Keepalive, type KeepaliveOptions, type Pingable } from './keepalive.ts'
import type { StreamStatus } from './message-stream.ts'
import type { LookupProblem } from '../common/resolver.ts'
import { status } from './status.ts'
import { certificateOf } from './tls/certificate.ts'
import { startTls, type DialTls } from './tls/dialer.ts'
import { isConnectionRefused } from '../common/system-errors.ts'
import type { ClientStack, OutgoingConnection } from './stack.ts'

export interface DialOptions {
  /** Maximum size of a received message, in bytes. Default: no limit. */
  readonly maxMessageBytes?: number
  /** Flow-control window: how many unread bytes the peer may send. Default: 64 KiB. */
  readonly windowBytes?: number
  /** @internal See `ConnectionOptions`. A paused stream may buffer this much. */
  readonly maxWindowBytes?: number | undefined
  /** Pings an idle peer, and closes the connection if nothing arrives in time. Default: no pings. */
  readonly keepalive?: KeepaliveOptions | undefined
  /** If true, the connection does not keep the process running. */
  readonly background?: boolean
  /** Closes the connection when its last stream closes. */
  readonly closeWhenIdle?: boolean
  /** Additional headers for every call. */
  readonly headers?: Readonly<Record<string, string>>
  /** Opens connections, and remembers which of a host name's addresses work. */
  readonly hosts?: Hosts
  /** True if the caller finds out which server it has reached, so that unverified address hints may be tried. */
  readonly checksIdentity?: boolean
  /** @internal Default: our own HTTP/2. */
  readonly stack?: ClientStack | undefined
  /** Default: no TLS. */
  readonly tls?: DialTls | undefined
}

const REFUSED = Object.freeze({ diagnosis: 'CONNECTION_REFUSED' })

/** An outgoing connection. Streams can be opened before it is established. */
export class DialedConnection implements ConnectionListener, Pingable {
  readonly #address: string
  readonly #options: DialOptions
  readonly #host: HostConnection
  readonly #connection: OutgoingConnection
  #socket: Socket | undefined
  #keepalive: Keepalive | undefined
  /** The names in the server's certificate. */
  certified: readonly string[] | undefined
  /** The server's IP address, once connected. */
  remoteIp: string | undefined
  /** Called when the server's settings arrive, and when the connection closes. */
  onSettled: (() => void) | undefined
  /** The reason for the failure, if it is known. */
  #failure: StreamStatus | undefined

  /** @param address `host:port`, or `[host]:port` for IPv6 */
  constructor(address: string, options: DialOptions) {
    this.#address = address
    this.#options = options
    this.#connection =
      options.stack?.(this, { ...options, authority: address, isSecure: options.tls !== undefined }) ??
      Connection.dial(this, { windowBytes: options.windowBytes, maxWindowBytes: options.maxWindowBytes })
    const { host, port } = splitAddress(address)
    const listener: HostListener = {
      connected: (socket, ip) => {
        this.remoteIp = ip
        this.#connected(socket, host)
      },
      failed: (details, local, isRefused) =>
        this.#fail({
          code: status.UNAVAILABLE,
          details,
          unprocessed: true,
          ...(local && { local }),
          ...(isRefused && REFUSED),
        }),
      moved: () => this.#fail({ code: status.UNAVAILABLE, details: `${host} has a new IP address` }),
    }
    const { hosts = new Hosts(), checksIdentity } = options
    this.#host = hosts.connect(host, port, listener, checksIdentity, this.#connection.openSocket)
  }

  /** True if new streams can be opened. */
  get isOpen(): boolean {
    return this.#connection.isOpen
  }

  /** True if a new stream would not have to wait for another to end. */
  get hasRoom(): boolean {
    return this.isOpen && !this.#connection.isFull
  }

  get isClosed(): boolean {
    return this.#connection.isClosed
  }

  get lookupProblem(): LookupProblem | undefined {
    return this.#host.lookupProblem
  }

  /** The status for streams that were lost with the connection. */
  get failure(): StreamStatus {
    const details = this.#connection.closeReason ?? 'the connection was lost'
    const error = this.#connection.socketError
    const isRefused = error !== undefined && isConnectionRefused(error)
    return this.#failure ?? { code: status.UNAVAILABLE, details, ...(isRefused && REFUSED) }
  }

  /**
   * Starts a call.
   *
   * @param path `/service/method`
   * @param extraHeaders additional headers for this call
   */
  call(path: string, extraHeaders: readonly Field[], listener: StreamListener): CallStream {
    const headers = encodeHeaders([
      [':method', 'POST'],
      [':scheme', this.#options.tls === undefined ? 'http' : 'https'],
      [':path', path],
      [':authority', this.#address],
      ['content-type', 'application/grpc'],
      ['te', 'trailers'],
      ...Object.entries(this.#options.headers ?? {}),
      ...extraHeaders,
    ])
    return this.#connection.request(headers, false, listener)
  }

  /** Closes the connection and its streams immediately. */
  close(): void {
    this.#connection.destroy()
    // This also cancels a connection attempt in progress.
    this.#host.close()
  }

  get bytesWritten(): number {
    return this.#socket!.bytesWritten
  }

  sendPing(onAck: () => void): void {
    this.#connection.sendPing(onAck)
  }

  // ---- connection events ----

  /** The server's settings have arrived, so the address works. */
  ready(): void {
    this.#host.confirm()
    this.onSettled?.()
    const { keepalive } = this.#options
    if (keepalive === undefined) return
    const details = 'the peer is not responding to pings'
    this.#keepalive = new Keepalive(this, keepalive, () => this.#fail({ code: status.UNAVAILABLE, details }))
  }

  onActivity(): void {
    this.#keepalive?.recordActivity()
  }

  idle(): void {
    if (this.#options.closeWhenIdle) this.close()
  }

  closed(): void {
    this.#keepalive?.stop()
    this.#host.close()
    this.onSettled?.()
  }

  #connected(socket: Socket, host: string): void {
    const { background, tls } = this.#options
    socket.setNoDelay()
    if (background) socket.unref()
    if (tls === undefined) this.#attach(socket)
    else {
      startTls(socket, host, tls, {
        secured: (secured) => {
          this.certified = certificateOf(secured, tls.isShared)?.names
          this.#attach(secured)
        },
        failed: (failure) => this.#fail(failure),
      })
    }
  }

  #attach(socket: Socket): void {
    if (this.#connection.isClosed) return
    this.#socket = socket
    socket.once('data', (first: Buffer) => {
      const notGrpc = http1StatusOf(first, this.#options.tls !== undefined)
      if (notGrpc !== undefined) this.#fail(notGrpc)
    })
    this.#connection.attach(socket)
  }

  #fail(failure: StreamStatus): void {
    this.#failure = failure
    this.close()
  }
}

/** Splits an address into host and port. An invalid address is treated as a host name, which then fails to resolve. */
export function splitAddress(address: string): { host: string; port: number } {
  const [, bracketed, plain, port] = /^(?:\[(.+)\]|(.+)):(\d{1,5})$/.exec(address) ?? []
  const host = bracketed ?? plain
  return host === undefined || Number(port) > 65_535
    ? { host: address, port: 0 }
    : { host, port: Number(port) }
}
