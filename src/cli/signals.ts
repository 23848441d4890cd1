import type { EventEmitter } from 'node:events'
import { convertProcessSignalToExitCode } from 'node:util'

/** The termination signals. SIGHUP is handled only with `withHangup`, because a node that it kills loses nothing. */
export const SIGNALS = Object.freeze(['SIGINT', 'SIGTERM'] as const)

/** Reports the termination signals that this process receives. */
export interface StopSignal extends Disposable {
  /** Resolves to the name of the first signal, or to `disconnect` if the parent process has exited. */
  readonly received: Promise<string>
  /** Calls `run` for every signal after the first, ignoring duplicate deliveries of the same one. */
  onRepeat(run: () => void): void
}

/**
 * Listens for termination signals. Until it is disposed, they do not kill the process.
 * @param options `withParent`: also stop when the IPC channel to the parent closes, so that a child never outlives a
 *   killed parent. `withHangup`: also stop on SIGHUP, when the terminal is closed
 */
export function stopSignal(
  source: EventEmitter,
  options: { readonly withParent?: boolean; readonly withHangup?: boolean } = {},
): StopSignal {
  const { promise: received, resolve: resolveReceived } = Promise.withResolvers<string>()
  let repeat = () => {}
  let firstSignalAt: number | undefined
  const names = [
    ...SIGNALS,
    ...(options.withHangup ? (['SIGHUP'] as const) : []),
    ...(options.withParent ? (['disconnect'] as const) : []),
  ]
  const listeners = names.map((name) => {
    const onSignal = () => {
      if (firstSignalAt === undefined) {
        firstSignalAt = performance.now()
        resolveReceived(name)
      } else if (performance.now() - firstSignalAt > DUPLICATE_SIGNAL_MS) repeat()
    }
    source.on(name, onSignal)
    return { name, heard: onSignal }
  })
  return {
    received,
    onRepeat(run) {
      repeat = run
    },
    [Symbol.dispose]() {
      for (const { name, heard: onSignal } of listeners) source.off(name, onSignal)
    },
  }
}

/**
 * Makes PID 1 in a container exit on a termination signal. The kernel terminates any other process by default, but
 * ignores signals that PID 1 does not handle. A command with its own listener takes precedence.
 */
export function handleSignalsAsPid1(source: EventEmitter, exit: (code: number) => void): void {
  for (const name of SIGNALS) {
    source.on(name, () => {
      if (source.listenerCount(name) === 1) exit(convertProcessSignalToExitCode(name))
    })
  }
}

/** A second signal within this time is the same Ctrl-C, delivered by both the terminal and npm. */
export const DUPLICATE_SIGNAL_MS = 1000

/** A signal interrupted the command. The message names the signal. */
export class InterruptedError extends Error {
  override readonly name = 'InterruptedError'
  /** 128 plus the signal number, as in shells. A parent's `disconnect` has no number. */
  readonly exitCode: number

  constructor(signal: string) {
    super(`interrupted by ${signal}`)
    this.exitCode = signal === 'disconnect' ? 128 : convertProcessSignalToExitCode(signal as NodeJS.Signals)
  }
}

/**
 * Runs work that must clean up when interrupted. The first signal aborts the work, and a second one kills the
 * process.
 * @returns the result of the work
 * @throws InterruptedError if the work was aborted. This is also the reason of the AbortSignal passed to the work
 */
export async function interruptible<T>(
  source: EventEmitter,
  work: (signal: AbortSignal) => Promise<T>,
  options: { readonly withHangup?: boolean } = {},
): Promise<T> {
  using stop = stopSignal(source, options)
  const controller = new AbortController()
  void stop.received.then((name) => {
    controller.abort(new InterruptedError(name))
    setTimeout(() => stop[Symbol.dispose](), DUPLICATE_SIGNAL_MS).unref()
  })
  try {
    return await work(controller.signal)
  } catch (error) {
    throw controller.signal.aborted ? controller.signal.reason : error
  }
}
