import { setTimeout } from 'node:timers/promises'

/** Longer than anything here should take, even on a busy machine. */
const TIMEOUT_MS = 30_000
const MAX_PAUSE_MS = 20

interface UntilOptions {
  readonly timeoutMs?: number
  /** Extra detail for the error message. */
  readonly evidence?: () => string
}

/**
 * Polls until the result is neither undefined nor false, and resolves to it.
 * @param what the awaited condition, for the error message
 * @throws Error after `timeoutMs`; errors from `poll` are rethrown immediately
 */
export async function until<T>(
  what: string,
  poll: () => Promise<T | undefined | false> | T | undefined | false,
  { timeoutMs = TIMEOUT_MS, evidence = () => '' }: UntilOptions = {},
): Promise<T> {
  const deadline = performance.now() + timeoutMs
  for (let pauseMs = 1; ; pauseMs = Math.min(2 * pauseMs, MAX_PAUSE_MS)) {
    const answer = await poll()
    if (answer !== undefined && answer !== false) return answer
    if (performance.now() > deadline) throw new Error(`waited in vain for ${what}${evidence()}`)
    await setTimeout(pauseMs)
  }
}
