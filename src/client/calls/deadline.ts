import type { Clock } from '../../common/clock.ts'
import { BalsaError, TimeoutError } from '../../common/errors.ts'
import { anyOf } from './abort-signals.ts'
import { type CallOptions, checkTimeout, signalOf } from './arguments.ts'

/**
 * Applies `timeoutMs` to a call that consists of several requests and waits. `run` receives a signal that is aborted
 * when the timeout expires or the caller's signal is aborted, and must not use it after returning. Without `timeoutMs`,
 * there is no deadline.
 *
 * @param label names the call in the TimeoutError
 */
export async function withDeadline<Result>(
  label: string,
  clock: Clock,
  options: CallOptions,
  run: (signal: AbortSignal | undefined) => Promise<Result>,
): Promise<Result> {
  const { timeoutMs } = options
  const signal = signalOf(options)
  if (timeoutMs === undefined) return run(signal)
  const expiry = new AbortController()
  const timer = clock.after(checkTimeout(timeoutMs), () => expiry.abort())
  try {
    return await run(anyOf(signal, expiry.signal))
  } catch (error) {
    if (!expiry.signal.aborted || !(error instanceof BalsaError)) throw error
    throw new TimeoutError(`${label}: timed out after ${timeoutMs} ms`, { cause: error })
  } finally {
    timer.cancel()
    expiry.abort()
  }
}
