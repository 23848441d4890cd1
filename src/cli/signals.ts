import type { EventEmitter } from 'node:events'
import { constants } from 'node:os'

/**
 * The signals that ask a process to end. SIGHUP is one only with `withHangup`: a node that it kills loses nothing.
 */
export const SIGNALS = Object.freeze(['SIGINT', 'SIGTERM'] as const)

/** Reports the signals that ask this process to stop. */
export interface StopSignal extends Disposable {
  /** Resolves to the name of the first signal, or to `disconnect` if the parent process has ended. */
  readonly asked: Promise<string>
  /** Calls `run` for every signal after the first, but not for the same one, delivered twice. */
  onRepeat(run: () => void): void
}

/**
 * Listens for the signals that ask a process to end. While it listens, they do not kill the process.
 * @param options withParent: also stop when the channel to the parent process closes, so that a child never outlives a
 *   parent that was killed. withHangup: also on SIGHUP, when the terminal is closed
 */
export function stopSignal(
  source: EventEmitter,
  options: { readonly withParent?: boolean; readonly withHangup?: boolean } = {},
): StopSignal {
  let answer: (name: string) => void
  const asked = new Promise<string>((resolve) => (answer = resolve))
  let repeat = () => {}
  let askedAt: number | undefined
  const names = [
    ...SIGNALS,
    ...(options.withHangup ? (['SIGHUP'] as const) : []),
    ...(options.withParent ? (['disconnect'] as const) : []),
  ]
  const listeners = names.map((name) => {
    const heard = () => {
      if (askedAt === undefined) {
        askedAt = performance.now()
        answer(name)
      } else if (performance.now() - askedAt > SAME_SIGNAL_MS) repeat()
    }
    source.on(name, heard)
    return { name, heard }
  })
  return {
    asked,
    onRepeat(run) {
      repeat = run
    },
    [Symbol.dispose]() {
      for (const { name, heard } of listeners) source.off(name, heard)
    },
  }
}

/**
 * Ends process 1 of a container when a signal asks it to. The kernel ends every other process by itself, but this one only if it listens.
 * A command that listens, too, decides for itself.
 */
export function endProcessOne(source: EventEmitter, exit: (code: number) => void): void {
  for (const name of SIGNALS) {
    source.on(name, () => {
      if (source.listenerCount(name) === 1) exit(128 + constants.signals[name])
    })
  }
}

/** A second signal within this time is the same ctrl-C, delivered twice: by the terminal and by npm. */
export const SAME_SIGNAL_MS = 1000

/** A signal ended the command before it had finished. The message names the signal. */
export class InterruptedError extends Error {
  override readonly name = 'InterruptedError'
  /** 128 plus the signal's number, as in shells. */
  readonly exitCode: number

  constructor(signal: string) {
    super(`interrupted by ${signal}`)
    this.exitCode = 128 + (constants.signals[signal as NodeJS.Signals] ?? 0)
  }
}

/**
 * Runs work that must clean up when it is interrupted. The first signal aborts the work, a second one kills the
 * process.
 * @returns the result of the work
 * @throws InterruptedError if the work was aborted. This is also the reason of the AbortSignal that the work gets
 */
export async function interruptible<T>(
  source: EventEmitter,
  work: (signal: AbortSignal) => Promise<T>,
  options: { readonly withHangup?: boolean } = {},
): Promise<T> {
  using stop = stopSignal(source, options)
  const ended = new AbortController()
  void stop.asked.then((name) => {
    ended.abort(new InterruptedError(name))
    setTimeout(() => stop[Symbol.dispose](), SAME_SIGNAL_MS).unref()
  })
  try {
    return await work(ended.signal)
  } catch (error) {
    throw ended.signal.aborted ? ended.signal.reason : error
  }
}
