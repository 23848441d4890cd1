import type { Logger } from 'pino'
import type { Clock } from '../../clock.ts'

const WINDOW_MS = 1000

/** The most lines of one kind in a window. A node that is slow already must not be kept busy by its log. */
const MOST_LINES = Object.freeze({ warn: 1, debug: 20 })

/** The things that can be slow. */
export type SlowKind = 'request' | 'disk write' | 'round' | 'pause'

/** Rounds milliseconds for a line of the log. */
export function rounded(ms: number): number {
  return Math.round(ms * 10) / 10
}

/** Writes the lines of `--slow-ms` and of the debug level, throttled by kind. It needs no timer. */
export class SlowLog {
  /** Anything longer is slow, in milliseconds. */
  readonly limitMs: number
  readonly #logger: Logger
  readonly #clock: Clock
  readonly #windows = new Map<string, { endsAt: number; lines: number }>()

  /** @param slowMs 0: nothing is slow */
  constructor(logger: Logger, clock: Clock, slowMs: number) {
    this.#logger = logger
    this.#clock = clock
    this.limitMs = slowMs === 0 ? Infinity : slowMs
  }

  get isDebug(): boolean {
    return this.#logger.isLevelEnabled('debug')
  }

  slow(kind: SlowKind, ms: number, waitedFor: string, fields?: object): void {
    const message = `${kind === 'pause' ? 'long' : 'slow'} ${kind}: waited for ${waitedFor}`
    this.#write('warn', kind, { slow: kind, ms: rounded(ms), ...fields }, message)
  }

  /** @param message a constant, because lines are throttled by it */
  debug(message: string, fields: object): void {
    if (this.isDebug) this.#write('debug', message, fields, message)
  }

  #write(level: keyof typeof MOST_LINES, kind: string, fields: object, message: string): void {
    const now = this.#clock.now()
    const window = this.#windows.get(kind)
    if (window !== undefined && now < window.endsAt) {
      if (++window.lines <= MOST_LINES[level]) this.#logger[level](fields, message)
      return
    }
    this.#windows.set(kind, { endsAt: now + WINDOW_MS, lines: 1 })
    const suppressed = (window?.lines ?? 0) - MOST_LINES[level]
    this.#logger[level](suppressed > 0 ? { ...fields, suppressed } : fields, message)
  }
}
