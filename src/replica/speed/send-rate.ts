/** A full uplink shows in the estimates within this many milliseconds. */
const DETECTION_MS = 6000

/** The rate is averaged over this many milliseconds, because an upload hands many megabytes to its socket at a time. */
const AVERAGE_MS = 30_000

/** A surge is this many times the usual rate, plus 1 Mbit/s. */
const SURGE_FACTOR = 1.5
const SURGE_BYTES_PER_MS = 125

interface Period {
  readonly endedAt: number
  readonly ms: number
  readonly bytes: number
}

/** How much a leader has recently sent. */
export class SendRate {
  readonly #periods: Period[] = []
  #last: { readonly at: number; readonly totalBytes: number } | undefined

  add(at: number, totalBytes: number): void {
    const last = this.#last
    this.#last = { at, totalBytes }
    if (last === undefined) return
    this.#periods.push({ endedAt: at, ms: at - last.at, bytes: totalBytes - last.totalBytes })
    while (at - this.#periods[0]!.endedAt > AVERAGE_MS) this.#periods.shift()
  }

  /** The bytes per millisecond that the links steadily carried before they became slow. */
  usualBefore(slowAt: number): number {
    const rates = this.#periods
      .filter(({ endedAt }) => slowAt - endedAt >= DETECTION_MS && slowAt - endedAt <= 2 * DETECTION_MS)
      .map(({ bytes, ms }) => bytes / ms)
    return rates.length === 0 ? 0 : Math.max(0, Math.min(...rates))
  }

  /** True if the rate has been well above the usual one since the links became slow. */
  isSurging(slowAt: number, usual: number): boolean {
    const limit = SURGE_FACTOR * usual + SURGE_BYTES_PER_MS
    const recent = this.#periods.filter(({ endedAt }) => slowAt - endedAt < DETECTION_MS)
    return recent.reduce((excess, { bytes, ms }) => excess + bytes - limit * ms, 0) > 0
  }
}
