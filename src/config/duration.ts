/** Milliseconds per duration unit. */
export const TIME_UNITS = Object.freeze({
  ms: 1,
  s: 1000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000,
})

const AMOUNT = /(\d+(?:\.\d+)?) ?(ms|min|s|m|h|d|w) ?/g
const DURATION = new RegExp(`^(?:${AMOUNT.source})+$`)

/**
 * Parses a duration in any form that Balsa prints, such as `500ms`, `1.5 s`, `4m30s` or `2w`, into whole milliseconds. Returns
 * undefined for anything else. Units are lowercase, because `M` means months in other tools.
 */
export function durationMs(text: string): number | undefined {
  if (!DURATION.test(text.trim())) return undefined
  let ms = 0
  for (const [, count, unit] of text.matchAll(AMOUNT))
    ms += Number(count) * TIME_UNITS[unit as keyof typeof TIME_UNITS]
  return Math.round(ms)
}
