import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { ClientRequest } from 'node:http'
import type { Socket } from 'node:net'

/** Not every release of Node.js announces the sockets of HTTPS requests on the first channel. */
const CHANNELS = Object.freeze(['net.client.socket', 'net.server.socket', 'http.client.request.start'])

/** Counts what this process sends on its sockets. It reads their own totals, so that a write pays nothing. */
export class SocketMeter {
  readonly #sockets = new Set<Socket>()
  #closedBytes = 0

  constructor() {
    for (const name of CHANNELS) subscribe(name, this.#add)
  }

  close(): void {
    for (const name of CHANNELS) unsubscribe(name, this.#add)
  }

  get sentBytes(): number {
    let bytes = this.#closedBytes
    for (const socket of this.#sockets) bytes += socket.bytesWritten
    return bytes
  }

  readonly #add = (message: unknown): void => {
    const { request, socket = request?.socket } = message as { request?: ClientRequest; socket?: Socket }
    if (!socket) return void request?.once('socket', () => this.#add(message))
    // A TLS socket that wraps one of the others would count twice.
    if (request === undefined && 'encrypted' in socket) return
    if (socket.destroyed || this.#sockets.has(socket)) return
    this.#sockets.add(socket)
    socket.once('close', () => {
      this.#sockets.delete(socket)
      this.#closedBytes += socket.bytesWritten
    })
  }
}
