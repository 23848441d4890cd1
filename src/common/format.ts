// Formats numbers for people. This file also runs in browsers.

/** Formats a number with thousands separators. */
export function formatCount(count: number): string {
  return count.toLocaleString('en-US')
}

/** Formats a size with three significant digits, in binary units. */
export function formatBytes(count: number): string {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB']
  let unit = 0
  let value = count
  while (value >= 999.5 && unit < units.length - 1) {
    value /= 1024
    unit++
  }
  return `${unit === 0 ? value : value.toPrecision(3)} ${units[unit]}`
}

/** Formats a size in MiB, so that it is easy to compare with a limit. */
export function formatMebibytes(bytes: number): string {
  return `${(bytes / (1024 * 1024)).toFixed(1)} MiB`
}

const UNITS = Object.freeze([
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['m', 60_000],
  ['s', 1000],
] as const)

/** Formats a duration in command-line syntax, such as `1.5h`. */
export function formatDuration(ms: number): string {
  const [unit, size] = UNITS.find(([, each]) => ms >= each) ?? ['ms', 1]
  return `${Number((ms / size).toFixed(1))}${unit}`
}

/**
 * A measured time, for reading rather than for a flag.
 *
 * @param digits after the decimal point. Default: at most one, for seconds only
 */
export function formatElapsed(ms: number, digits?: number): string {
  if (ms < 1000) return `${ms.toFixed(digits ?? 0)} ms`
  if (ms < 120_000)
    return `${digits === undefined ? Math.round(ms / 100) / 10 : (ms / 1000).toFixed(digits)} s`
  return ms < 7_200_000 ? `${Math.round(ms / 60_000)} min` : `${Math.round(ms / 3_600_000)} h`
}
