import { constants } from 'node:crypto'
import type { Socket } from 'node:net'
import { createServer, type Server as TlsServer, type TLSSocket } from 'node:tls'
import { certificateOf, rejectionOf, type Certificate, type TlsRefusal } from './certificate.ts'
import type { Credentials } from './credentials.ts'
import { listenerCiphers } from './protocol.ts'
import { forgetOfferedProtocols } from './offered-protocols.ts'

/**
 * Maximum number of handshakes started per event loop turn. Each takes up to a millisecond of CPU time, and a leader
 * must send its heartbeats in between.
 */
const MAX_HANDSHAKES_PER_TURN = 4

/** The first byte of a TLS connection: the handshake record type (RFC 8446, section 5.1). */
const HANDSHAKE = 0x16

const PLAINTEXT_REFUSAL: TlsRefusal = Object.freeze({
  details: 'this port has TLS: use https://host:port',
  diagnosis: 'TLS_REQUIRED',
})

/** `optional`: clients may present a certificate. `nodes`: only node certificates are accepted. */
export type ClientAuthMode = 'none' | 'optional' | 'required' | 'nodes'

/** A connection after its handshake. */
export interface AcceptedSocket {
  readonly socket: Socket
  /** The peer's certificate, if it is valid. */
  readonly certificate?: Certificate | undefined
  /** If set, the reason why all of the peer's requests must be rejected. */
  readonly refusal?: TlsRefusal | undefined
}

/** Performs the server side of the TLS handshake, for sockets accepted by another server. */
export class TlsAcceptor {
  readonly #credentials: Credentials
  readonly #clientAuth: ClientAuthMode
  /** Never listens; connections are handed to it. */
  readonly #server: TlsServer
  readonly #callbacks = new Map<string, (incoming: AcceptedSocket) => void>()
  /** Handshakes waiting to start. */
  #waiting: (() => void)[] = []

  constructor(credentials: Credentials, clientAuth: ClientAuthMode) {
    this.#credentials = credentials
    this.#clientAuth = clientAuth
    const options = () => ({
      ...credentials.options,
      ciphers: listenerCiphers(),
      // With session tickets, a client could resume a session after its certificate has expired.
      secureOptions: constants.SSL_OP_NO_TICKET,
    })
    this.#server = createServer({
      ...options(),
      // In order of preference. gRPC needs HTTP/2, even behind proxies that support both.
      ALPNProtocols: ['h2', 'http/1.1'],
      requestCert: clientAuth !== 'none',
      // Certificates are rejected after the handshake instead, so that the client learns the reason.
      rejectUnauthorized: false,
    })
    this.#server.on('secureConnection', (socket) => this.#secured(socket))
    credentials.onReload = () => this.#server.setSecureContext(options())
  }

  /** Calls `onAccepted` after the handshake, unless the connection closes first. */
  accept(socket: Socket, onAccepted: (incoming: AcceptedSocket) => void): void {
    socket.once('data', (first: Buffer) => {
      socket.pause()
      socket.unshift(first)
      if (first[0] !== HANDSHAKE) onAccepted({ socket, refusal: PLAINTEXT_REFUSAL })
      else this.#enqueue(() => this.#startHandshake(socket, onAccepted))
    })
  }

  #enqueue(start: () => void): void {
    this.#waiting.push(start)
    if (this.#waiting.length === 1) setImmediate(this.#next)
  }

  readonly #next = (): void => {
    for (const start of this.#waiting.slice(0, MAX_HANDSHAKES_PER_TURN)) start()
    this.#waiting = this.#waiting.slice(MAX_HANDSHAKES_PER_TURN)
    if (this.#waiting.length > 0) setImmediate(this.#next)
  }

  #startHandshake(socket: Socket, onAccepted: (incoming: AcceptedSocket) => void): void {
    if (socket.destroyed) return
    const key = socketKey(socket)
    this.#callbacks.set(key, onAccepted)
    socket.once('close', () => {
      if (this.#callbacks.get(key) === onAccepted) this.#callbacks.delete(key)
    })
    this.#server.emit('connection', socket)
  }

  #secured(socket: TLSSocket): void {
    forgetOfferedProtocols(socket)
    const key = socketKey(socket)
    const onAccepted = this.#callbacks.get(key)
    this.#callbacks.delete(key)
    const certificate = certificateOf(socket, this.#credentials.isShared)
    const refusal = this.#refusalOf(socket, certificate)
    if (refusal === undefined && certificate !== undefined) this.#credentials.opened(socket)
    onAccepted?.({ socket, refusal, certificate: refusal === undefined ? certificate : undefined })
  }

  #refusalOf(
    { authorized, authorizationError }: TLSSocket,
    presented: Certificate | undefined,
  ): TlsRefusal | undefined {
    if (this.#clientAuth === 'none') return undefined
    if (presented === undefined) {
      if (this.#clientAuth === 'optional') return undefined
      return {
        details: 'this port requires a client certificate, but none was presented',
        diagnosis: 'CLIENT_CERTIFICATE_REQUIRED',
      }
    }
    if (!authorized) {
      const code = String(authorizationError)
      const rejection = rejectionOf(code)
      return {
        details: `the client certificate was rejected: ${rejection?.text ?? 'it is not valid'} (${code})`,
        diagnosis:
          rejection?.fault === 'revocationList' ? 'REVOCATION_LIST_INVALID' : 'CLIENT_CERTIFICATE_INVALID',
      }
    }
    if (this.#clientAuth !== 'nodes' || presented.isForServers) return undefined
    return { details: 'this port requires a node certificate, but a client certificate was presented' }
  }
}

/** Identifies a connection by its endpoints. A TLS socket has the same key as its underlying socket. */
function socketKey({ localAddress, remoteAddress, remotePort }: Socket): string {
  return `${localAddress} ${remoteAddress} ${remotePort}`
}
