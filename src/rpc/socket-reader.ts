import type { Duplex } from 'node:stream'
import { Priority, type Scheduler } from '../scheduler.ts'

/** Received bytes are processed in chunks of this size: about a hundred small requests. */
const CHUNK_BYTES = 16 * 1024

/** A socket is paused while this many of its bytes are queued. */
const MAX_WAITING_BYTES = 64 * 1024

/**
 * The most that an account is charged for a chunk: this many milliseconds, plus one per `BYTES_PER_MS`. Anything longer
 * was a pause of the whole process, which would make a small client look expensive.
 */
const MAX_CHUNK_COST_MS = 0.25
const BYTES_PER_MS = 1024

/** Returns a data listener for a socket, which passes the data to `receive` in order, as the scheduler allows. */
export function socketReader(
  scheduler: Scheduler,
  socket: Duplex,
  receive: (bytes: Buffer) => void,
  source: unknown = socket,
): (bytes: Buffer) => void {
  let waitingBytes = 0
  let reads = 0
  return (bytes) => {
    // The preface, the settings and their acknowledgment come before or with the first request.
    const isUrgent = ++reads > 3
    for (let at = 0; at < bytes.length; at += CHUNK_BYTES) {
      const chunk = bytes.length <= CHUNK_BYTES ? bytes : bytes.subarray(at, at + CHUNK_BYTES)
      waitingBytes += chunk.length
      const deliver = (): void => {
        waitingBytes -= chunk.length
        if (waitingBytes === 0 && socket.isPaused()) socket.resume()
        receive(chunk)
        scheduler.limitCost(MAX_CHUNK_COST_MS + chunk.length / BYTES_PER_MS)
      }
      scheduler.run(Priority.Input, source, deliver, isUrgent)
    }
    if (waitingBytes >= MAX_WAITING_BYTES) socket.pause()
  }
}
