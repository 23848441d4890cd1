import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import type { ClientRequest } from 'node:http'
import type { Socket } from 'node:net'

/** Not every release of Node.js announces the sockets of HTTPS requests on the first channel. */
const CHANNELS = Object.freeze(['net.client.socket', 'net.server.socket', 'http.client.request.start'])

// The nodes of a process share these. With a listener for each, ten nodes would cause a warning for every socket.
const meters = new Set<SocketMeter>()
const sockets = new Set<Socket>()
let closedBytes = 0

/** Counts what this process sends on its sockets. It reads their own totals, so that a write pays nothing. */
export class SocketMeter {
  readonly #earlierBytes = totalBytes()

  constructor() {
    if (meters.size === 0) for (const name of CHANNELS) subscribe(name, track)
    meters.add(this)
  }

  close(): void {
    meters.delete(this)
    if (meters.size === 0) for (const name of CHANNELS) unsubscribe(name, track)
  }

  get sentBytes(): number {
    return totalBytes() - this.#earlierBytes
  }
}

function totalBytes(): number {
  let bytes = closedBytes
  for (const socket of sockets) bytes += socket.bytesWritten
  return bytes
}

function track(message: unknown): void {
  const { request, socket = request?.socket } = message as { request?: ClientRequest; socket?: Socket }
  if (!socket) return void request?.once('socket', () => track(message))
  // A TLS socket that wraps one of the others would count twice.
  if (request === undefined && 'encrypted' in socket) return
  if (socket.destroyed || sockets.has(socket)) return
  sockets.add(socket)
  socket.once('close', () => {
    sockets.delete(socket)
    closedBytes += socket.bytesWritten
  })
}
