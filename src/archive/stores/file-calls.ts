/** Half of the threads that Node.js has for files. The log and the state need the others. */
const MOST_THREADS = 2

/** The folders that have a call under way. The threads belong to the process, and so does this. */
const busy = new Set<string>()

/** The calls that wait, oldest first. */
const waiting = new Set<{ readonly folder: string; readonly begin: () => void }>()

/**
 * Makes a call of the file system once its folder has no other. A call to a share that hangs cannot be cancelled, and keeps its
 * thread. Without this queue, each term as leader and each `archive start` would take another, until no write could be synced.
 *
 * @param signal ends the wait, but not the call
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
