/** Half of Node's file I/O thread pool. The log and the state store need the rest. */
const MOST_THREADS = 2

/** The directories with a call in progress. This is process-wide, like the thread pool. */
const busy = new Set<string>()

/** Queued calls, oldest first. */
const waiting = new Set<{ readonly folder: string; readonly begin: () => void }>()

/**
 * Runs a file system call once no other call is in progress for its directory. A call to a hung network share cannot
 * be canceled and holds on to its thread. Without this queue, every term as leader and every `archive start` would
 * tie up another thread, until no write could be synced.
 *
 * @param signal aborts the wait, but not the call
 */
export async function inTurn<T>(folder: string, call: () => Promise<T>, signal?: AbortSignal): Promise<T> {
  if (!take(folder)) await turnOf(folder, signal)
  try {
    return await call()
  } finally {
    busy.delete(folder)
    for (const waiter of waiting) if (take(waiter.folder)) waiter.begin()
  }
}

function take(folder: string): boolean {
  if (busy.has(folder) || busy.size >= MOST_THREADS) return false
  busy.add(folder)
  return true
}

function turnOf(folder: string, signal: AbortSignal | undefined): Promise<void> {
  signal?.throwIfAborted()
  return new Promise((resolve, reject) => {
    const waiter = { folder, begin }
    function begin(): void {
      waiting.delete(waiter)
      signal?.removeEventListener('abort', giveUp)
      resolve()
    }
    function giveUp(): void {
      waiting.delete(waiter)
      reject(signal!.reason as Error)
    }
    waiting.add(waiter)
    signal?.addEventListener('abort', giveUp, { once: true })
  })
}
