/** Formats a count with its noun, such as "1,200 keys". */
export function pluralize(count: number, noun: string): string {
  return `${count.toLocaleString('en')} ${noun}${count === 1 ? '' : 's'}`
}

/** Formats a lease's remaining time in its two largest units, such as "4m 30s left". */
export function timeLeft(ms: number | undefined): string {
  if (ms === undefined) return 'leased'
  const units = { d: ms / 86_400_000, h: (ms / 3_600_000) % 24, m: (ms / 60_000) % 60, s: (ms / 1000) % 60 }
  const parts = Object.entries(units).map(([unit, count]) => `${Math.floor(count)}${unit}`)
  const first = parts.findIndex((part) => !part.startsWith('0'))
  return `${first < 0 ? '0s' : parts.slice(first, first + 2).join(' ')} left`
}
