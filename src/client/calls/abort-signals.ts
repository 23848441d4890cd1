interface Subscribers {
  readonly entries: Set<{ readonly listener: () => void }>
  readonly dispatch: () => void
}

/** This belongs to the signals and not to a client, because many clients may share one signal. */
const SUBSCRIBERS = new WeakMap<AbortSignal, Subscribers>()

/**
 * Calls `listener` when the signal is aborted, and returns a function that unsubscribes. All subscribers of a signal share
 * one event listener, because Node warns of a leak above ten, and takes quadratic time to add many.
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

/** A signal that is aborted as soon as one of the given ones is. */
export function anyOf(...signals: readonly (AbortSignal | undefined)[]): AbortSignal {
  return AbortSignal.any(signals.filter((signal) => signal !== undefined).map(nativeOf))
}

const NATIVE_SIGNALS = new WeakMap<AbortSignal, AbortSignal>()

/** Callers may pass the signal of a polyfill, which `AbortSignal.any` refuses. */
function nativeOf(signal: AbortSignal): AbortSignal {
  if ((signal as object) instanceof AbortSignal) return signal
  if (signal.aborted) return AbortSignal.abort(signal.reason)
  return NATIVE_SIGNALS.getOrInsertComputed(signal, () => {
    const controller = new AbortController()
    listenForAbort(signal, () => controller.abort(signal.reason))
    return controller.signal
  })
}
