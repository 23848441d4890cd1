/** The edits that the changelog asks for, as they apply to the examples and commands of the previous release's manual. */
const EDITS: readonly (readonly [RegExp, string])[] = [
  [/(\bonce \S+) -- /g, '$1 --remember 1d -- '],
  [/(runOnce\('reminders[^]*\n\})\)/g, '$1, { rememberMs: 86_400_000 })'],
  [/(runOnce\(`cron[^\n]*, task)\)/g, '$1, { rememberMs: 86_400_000 })'],
  [/(runOnce\(`cron[^\n]*, \{ signal) \}/g, '$1, rememberMs: 86_400_000 }'],
]

export function withUpgradeSteps(code: string): string {
  return EDITS.reduce((text, [pattern, replacement]) => text.replace(pattern, replacement), code)
}
