import type { Socket } from 'node:net'

/**
 * Resets a connection, or closes it if it is being shut down. In that state, `resetAndDestroy` fails with EINVAL and
 * never closes the handle, so that the process cannot exit.
 */
export function resetSocket(socket: Socket): void {
  if (socket.writableEnded && !socket.writableFinished) socket.destroy()
  else socket.resetAndDestroy()
}
