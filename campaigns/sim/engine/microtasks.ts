import { setFlagsFromString } from 'node:v8'

/**
 * Synchronously runs all pending promise callbacks, including any that they queue.
 *
 * V8 normally does this only when the stack is empty, which would cost one turn of the real event loop per simulated
 * event. Calling its intrinsic lets a simulation run thousands of events in one turn, each to completion before the
 * next. It has no effect when called from a promise callback: see `outsidePromises`.
 */
export const runMicrotasks: () => void = (() => {
  setFlagsFromString('--allow-natives-syntax')
  // oxlint-disable-next-line typescript/no-implied-eval -- V8 intrinsics cannot appear in a source file
  return new Function('%PerformMicrotaskCheckpoint()') as () => void
})()

/** Runs `work` in its own turn of the event loop, where `runMicrotasks` works. */
export function outsidePromises<T>(work: () => T): Promise<T> {
  return new Promise((resolve, reject) => {
    setImmediate(() => {
      try {
        resolve(work())
      } catch (error) {
        reject(error)
      }
    })
  })
}
