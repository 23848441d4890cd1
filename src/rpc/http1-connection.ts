import type { ServerResponse } from 'node:http'
import type { Duplex } from 'node:stream'
import type { AcceptedConnection } from './open-connections.ts'

/** A connection that Node's HTTP/1.1 server handles, or whose protocol is not known yet. */
export class Http1Connection implements AcceptedConnection {
  readonly #socket: Duplex
  /** The last response, until it is complete. */
  #response: ServerResponse | undefined
  #isDismissed = false
  #isDraining = false

  constructor(socket: Duplex) {
    this.#socket = socket
  }

  get isBusy(): boolean {
    return this.#isDismissed || this.#response !== undefined
  }

  /** Call before the request is handled. */
  requested(response: ServerResponse): void {
    this.#response = response
    if (this.#isDismissed) this.dismiss()
    response.once('close', () => {
      if (this.#response === response) this.#response = undefined
      if (this.#isDraining) this.drain()
    })
  }

  /** Only a response can announce the end. Closing an idle connection would lose a request that is on its way. */
  dismiss(): void {
    this.#isDismissed = true
    if (this.#response?.headersSent === false) this.#response.setHeader('Connection', 'close')
  }

  drain(): void {
    this.#isDraining = true
    if (this.#response === undefined) this.destroy()
  }

  destroy(): void {
    this.#socket.destroy()
  }
}
