import type { Logger } from 'pino'
import type { Clock } from '../common/clock.ts'

const WINDOW_MS = 1000

/** The maximum number of lines of one kind per window. Logging must not add load to a node that is already slow. */
const MAX_LINES = Object.freeze({ warn: 1, debug: 20 })

export type SlowKind = 'request' | 'disk write' | 'round' | 'pause'

/** Rounds milliseconds to one decimal place for logging. */
export function roundMs(ms: number): number {
  return Math.round(ms * 10) / 10
}

/** Writes the slow log (`--slow-ms`) and debug lines, throttled per kind. Uses no timers. */
export class SlowLog {
  /** The threshold above which an operation is slow, in milliseconds. */
  readonly thresholdMs: number
  readonly #logger: Logger
  readonly #clock: Clock
  readonly #windows = new Map<string, { endsAt: number; lines: number }>()

  /** @param slowMs the threshold in milliseconds; 0 disables the slow log */
  constructor(logger: Logger, clock: Clock, slowMs: number) {
    this.#logger = logger
    this.#clock = clock
    this.thresholdMs = slowMs === 0 ? Infinity : slowMs
  }

  get isDebug(): boolean {
    return this.#logger.isLevelEnabled('debug')
  }

  slow(kind: SlowKind, ms: number, waitedFor: string, fields?: object): void {
    const message = `${kind === 'pause' ? 'long' : 'slow'} ${kind}: waited for ${waitedFor}`
    this.#write('warn', kind, { slow: kind, ms: roundMs(ms), ...fields }, message)
  }

  /** @param message must be a constant, because it is the throttling key */
  debug(message: string, fields: object): void {
    if (this.isDebug) this.#write('debug', message, fields, message)
  }

  #write(level: keyof typeof MAX_LINES, kind: string, fields: object, message: string): void {
    const now = this.#clock.now()
    const window = this.#windows.get(kind)
    if (window !== undefined && now < window.endsAt) {
      if (++window.lines <= MAX_LINES[level]) this.#logger[level](fields, message)
      return
    }
    this.#windows.set(kind, { endsAt: now + WINDOW_MS, lines: 1 })
    const suppressed = (window?.lines ?? 0) - MAX_LINES[level]
    this.#logger[level](suppressed > 0 ? { ...fields, suppressed } : fields, message)
  }
}
