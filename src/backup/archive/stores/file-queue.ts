/** Half of Node's file I/O thread pool. The log and the state store need the rest. */
const MAX_THREADS = 2

/** The directories with a call in progress. This is process-wide, like the thread pool. */
const busy = new Set<string>()

/** Queued calls, oldest first. */
const waiting = new Set<{ readonly folder: string; readonly start: () => void }>()

/**
 * Runs a file system call once no other call is in progress for its directory. A call to a hung network share cannot
 * be canceled and holds on to its thread. Without this queue, every term as leader and every `archive start` would
 * tie up another thread, until no write could be synced.
 *
 * @param signal aborts the wait, but not the call
 */
export async function runQueued<T>(dir: string, call: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!tryAcquire(dir)) await waitForTurn(dir, signal)
  try {
    return await call()
  } finally {
    busy.delete(dir)
    for (const waiter of waiting) if (tryAcquire(waiter.folder)) waiter.start()
  }
}

function tryAcquire(dir: string): boolean {
  if (busy.has(dir) || busy.size >= MAX_THREADS) return false
  busy.add(dir)
  return true
}

function waitForTurn(dir: string, signal: AbortSignal | undefined): Promise<void> {
  signal?.throwIfAborted()
  return new Promise((resolve, reject) => {
    const waiter = { folder: dir, start }
    function start(): void {
      waiting.delete(waiter)
      signal?.removeEventListener('abort', onAbort)
      resolve()
    }
    function onAbort(): void {
      waiting.delete(waiter)
      reject(signal!.reason as Error)
    }
    waiting.add(waiter)
    signal?.addEventListener('abort', onAbort, { once: true })
  })
}
