/**
 * Receives an error that no code expected, from outside the log and the state machine. If it returns, the caller fails
 * the affected call and continues. See "Unexpected errors" in docs/architecture.md.
 */
export type ErrorHandler = (error: unknown) => void

/** The default handler. In a test or a simulation, such an error must not go unnoticed. */
export function rethrow(error: unknown): never {
  throw error
}

/** Wraps a callback so that its errors go to `onError` instead of to its caller. */
export function guarded<Args extends unknown[]>(
  run: (...args: Args) => void,
  onError: ErrorHandler,
): (...args: Args) => void {
  return (...args) => {
    try {
      run(...args)
    } catch (error) {
      onError(error)
    }
  }
}

/** What a client is told. The error itself could reveal paths or other users' data. */
export const INTERNAL_MESSAGE = "internal error: see the node's log"
