import type { Duplex } from 'node:stream'
import { Priority, type Scheduler } from '../common/scheduler.ts'

/**
 * Received bytes are processed in chunks of up to about a hundred small requests. Until V8 has optimized the code, those
 * would take many times their share of a turn, and writes would enter the log faster than they are applied. So a
 * connection's chunks start small, and grow while they take less than `TARGET_CHUNK_MS`.
 */
const MIN_CHUNK_BYTES = 2 * 1024
const MAX_CHUNK_BYTES = 16 * 1024
const TARGET_CHUNK_MS = 1

/** A socket is paused while this many of its bytes are queued. */
const MAX_WAITING_BYTES = 64 * 1024

/**
 * The most that an account is charged for a chunk: this many milliseconds, plus one per `BYTES_PER_MS`. Anything longer
 * was a pause of the whole process, which would make a small client look expensive.
 */
const MAX_CHUNK_COST_MS = 0.25
const BYTES_PER_MS = 1024

/**
 * Returns a data listener for a socket, which passes the data to `receive` in order, as the scheduler allows.
 *
 * @param isInBurst true if the next data is probably more bulk work, which other connections' calls should overtake
 */
export function socketReader(
  scheduler: Scheduler,
  socket: Duplex,
  receive: (bytes: Buffer) => void,
  source: unknown = socket,
  isInBurst: () => boolean = () => false,
): (bytes: Buffer) => void {
  let waitingBytes = 0
  let reads = 0
  /** Each scheduled step takes the oldest, because steps of different priorities do not stay in order. */
  const chunks: Buffer[] = []
  let chunkBytes = MIN_CHUNK_BYTES
  const receiveTimed = (chunk: Buffer): void => {
    const startedAt = scheduler.clock.now()
    receive(chunk)
    const fittingBytes = Math.floor((chunk.length * TARGET_CHUNK_MS) / (scheduler.clock.now() - startedAt))
    chunkBytes = Math.max(chunkBytes, Math.min(fittingBytes, 2 * chunkBytes, MAX_CHUNK_BYTES))
  }
  const deliver = (): void => {
    const chunk = chunks.shift()!
    waitingBytes -= chunk.length
    if (waitingBytes === 0 && socket.isPaused()) socket.resume()
    if (chunk.length < MIN_CHUNK_BYTES || chunkBytes === MAX_CHUNK_BYTES) receive(chunk)
    else receiveTimed(chunk)
    scheduler.limitCost(MAX_CHUNK_COST_MS + chunk.length / BYTES_PER_MS)
  }
  return (bytes) => {
    // The preface, the settings and their acknowledgment come before or with the first request.
    const isUrgent = ++reads > 3
    // A thousand new connections would otherwise delay an established one by a whole round of the queue.
    const priority = !isUrgent || isInBurst() ? Priority.Background : Priority.Input
    for (let at = 0; at < bytes.length;) {
      const chunk = at === 0 && bytes.length <= chunkBytes ? bytes : bytes.subarray(at, at + chunkBytes)
      at += chunk.length
      waitingBytes += chunk.length
      chunks.push(chunk)
      scheduler.run(priority, source, deliver, isUrgent)
    }
    if (waitingBytes >= MAX_WAITING_BYTES) socket.pause()
  }
}
