interface Subscribers {
  readonly entries: Set<{ readonly listener: () => void }>
  readonly dispatch: () => void
}

/** This belongs to the signals and not to a client, because many clients may share one signal. */
const SUBSCRIBERS = new WeakMap<AbortSignal, Subscribers>()

/**
 * Calls `listener` when the signal is aborted, and returns a function that unsubscribes. All subscribers of a signal share
 * one event listener, because Node warns of a leak above ten.
 */
export function listenForAbort(signal: AbortSignal, listener: () => void): () => void {
  const { entries, dispatch } = SUBSCRIBERS.get(signal) ?? attach(signal)
  // The same function may be passed twice.
  const entry = { listener }
  entries.add(entry)
  return () => {
    if (!entries.delete(entry) || entries.size > 0) return
    SUBSCRIBERS.delete(signal)
    signal.removeEventListener('abort', dispatch)
  }
}

function attach(signal: AbortSignal): Subscribers {
  const subscribers: Subscribers = {
    entries: new Set(),
    dispatch: () => subscribers.entries.forEach(({ listener }) => listener()),
  }
  SUBSCRIBERS.set(signal, subscribers)
  signal.addEventListener('abort', subscribers.dispatch)
  return subscribers
}

/**
 * A signal that is aborted as soon as one of the given ones is. They retain it until then, so include one that is
 * aborted when the work ends.
 *
 * `AbortSignal.any` is no substitute on Node 20: it never frees a result that has a listener, grows a long-lived source
 * with every call, and lets an `AbortSignal.timeout` be collected before it fires.
 */
export function anyOf(...signals: readonly (AbortSignal | undefined)[]): AbortSignal {
  const sources = signals.filter((signal) => signal !== undefined)
  if (sources.length === 1) return sources[0]!
  const aborted = sources.find((source) => source.aborted)
  if (aborted !== undefined) return aborted
  const controller = new AbortController()
  const subscriptions: (() => void)[] = sources.map((source) =>
    listenForAbort(source, () => {
      for (const unsubscribe of subscriptions) unsubscribe()
      controller.abort(source.reason)
    }),
  )
  return controller.signal
}
