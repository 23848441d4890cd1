import type { Clock } from '../common/clock.ts'

/**
 * A rate limiter. Returns a function that returns true if the action is allowed now.
 *
 * @param intervalMs the minimum time between actions, in milliseconds
 */
export function throttle(clock: Clock, intervalMs: number): () => boolean {
  let last = -Infinity
  return () => {
    const now = clock.now()
    if (now - last < intervalMs) return false
    last = now
    return true
  }
}
