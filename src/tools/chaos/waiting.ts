import type { Clock } from '../../common/clock.ts'

/** Resolves after the given time, or when the signal is aborted. */
export function pause(clock: Clock, milliseconds: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const timer = clock.after(milliseconds, end)
    function end(): void {
      timer.cancel()
      signal?.removeEventListener('abort', end)
      resolve()
    }
    signal?.addEventListener('abort', end)
  })
}

/** Polls `check` until it reports no problem or the timeout expires. Resolves to its last result. */
export async function pollUntilOk(
  clock: Clock,
  timeoutMs: number,
  check: () => string | undefined | Promise<string | undefined>,
  pollMs = 25,
): Promise<string | undefined> {
  const deadline = clock.now() + timeoutMs
  for (;;) {
    const problem = await check()
    if (problem === undefined || clock.now() >= deadline) return problem
    await pause(clock, pollMs)
  }
}
