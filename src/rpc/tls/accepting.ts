import { constants } from 'node:crypto'
import type { Socket } from 'node:net'
import { createServer, type Server as TlsServer, type TLSSocket } from 'node:tls'
import { certificateOf, reasonOf, type Certificate } from './certificate.ts'
import type { Credentials } from './credentials.ts'

/**
 * Begun in one turn of the event loop. Each takes the processor for up to a millisecond, and a leader has to send its heartbeats in
 * between.
 */
const MOST_PER_TURN = 4

/** The first byte of a TLS connection: a record of the handshake (RFC 8446, section 5.1). */
const HANDSHAKE = 0x16

/** `optional`: clients may show a certificate. `nodes`: only the certificates of nodes are accepted. */
export type Wanted = 'none' | 'optional' | 'required' | 'nodes'

/** A connection after its handshake. */
export interface Arrival {
  readonly socket: Socket
  /** The certificate of the other side, if it is valid. */
  readonly certificate?: Certificate | undefined
  /** The reason why the other side must not ask anything. */
  readonly refusal?: string | undefined
}

/** Does the server's part of TLS, for sockets that another server has accepted. */
export class TlsAcceptor {
  readonly #credentials: Credentials
  readonly #wanted: Wanted
  /** Does not listen. It is given connections. */
  readonly #server: TlsServer
  readonly #arrived = new Map<string, (arrival: Arrival) => void>()
  /** The connections whose handshake has to wait. */
  #waiting: (() => void)[] = []

  constructor(credentials: Credentials, wanted: Wanted) {
    this.#credentials = credentials
    this.#wanted = wanted
    // With tickets, a client could come back after its certificate has expired.
    const options = () => ({ ...credentials.options, secureOptions: constants.SSL_OP_NO_TICKET })
    this.#server = createServer({
      ...options(),
      // The first that the client speaks, too. gRPC needs HTTP/2, also behind proxies that speak both.
      ALPNProtocols: ['h2', 'http/1.1'],
      requestCert: wanted !== 'none',
      // Otherwise the client would not learn the reason.
      rejectUnauthorized: false,
    })
    this.#server.on('secureConnection', (socket) => this.#secured(socket))
    credentials.renewed = () => this.#server.setSecureContext(options())
  }

  /** Calls `arrived` after the handshake, unless the connection is closed before. */
  accept(socket: Socket, arrived: (arrival: Arrival) => void): void {
    socket.once('data', (first: Buffer) => {
      socket.pause()
      socket.unshift(first)
      if (first[0] !== HANDSHAKE) arrived({ socket, refusal: 'this port has TLS: use https://host:port' })
      else this.#enqueue(() => this.#begin(socket, arrived))
    })
  }

  #enqueue(begin: () => void): void {
    this.#waiting.push(begin)
    if (this.#waiting.length === 1) setImmediate(this.#next)
  }

  readonly #next = (): void => {
    for (const begin of this.#waiting.slice(0, MOST_PER_TURN)) begin()
    this.#waiting = this.#waiting.slice(MOST_PER_TURN)
    if (this.#waiting.length > 0) setImmediate(this.#next)
  }

  #begin(socket: Socket, arrived: (arrival: Arrival) => void): void {
    if (socket.destroyed) return
    const name = describe(socket)
    this.#arrived.set(name, arrived)
    socket.once('close', () => {
      if (this.#arrived.get(name) === arrived) this.#arrived.delete(name)
    })
    this.#server.emit('connection', socket)
  }

  #secured(socket: TLSSocket): void {
    const name = describe(socket)
    const arrived = this.#arrived.get(name)
    this.#arrived.delete(name)
    const certificate = certificateOf(socket)
    const refusal = this.#refusalOf(socket, certificate)
    if (refusal === undefined && certificate !== undefined) this.#credentials.opened(socket)
    arrived?.({ socket, refusal, certificate: refusal === undefined ? certificate : undefined })
  }

  #refusalOf(
    { authorized, authorizationError }: TLSSocket,
    shown: Certificate | undefined,
  ): string | undefined {
    if (this.#wanted === 'none') return undefined
    if (shown === undefined) {
      if (this.#wanted === 'optional') return undefined
      return 'this port requires a client certificate, but none was presented'
    }
    if (!authorized) {
      const code = String(authorizationError)
      return `the client certificate was rejected: ${reasonOf(code) ?? 'it is not valid'} (${code})`
    }
    if (this.#wanted !== 'nodes' || shown.isForServers) return undefined
    return 'this port requires a node certificate, but a client certificate was presented'
  }
}

/** Names a connection by its two ends. The socket with TLS has the same name as the one that it is based on. */
function describe({ localAddress, remoteAddress, remotePort }: Socket): string {
  return `${localAddress} ${remoteAddress} ${remotePort}`
}
