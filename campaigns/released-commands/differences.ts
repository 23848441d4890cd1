// Decides which differences between two runs of a command count. It has no I/O.
import { createHash } from 'node:crypto'

/** What one command did. */
export interface Outcome {
  /** Its exit code, or the signal that ended it. */
  readonly exit: string
  readonly stdout: string
  readonly stderr: string
  /** One line for each key that it wrote or deleted. */
  readonly keys: readonly string[]
  readonly costs: Readonly<Record<Cost, number>>
  /** True if a rate limit refused one of its requests. */
  readonly wasLimited: boolean
}

/**
 * A cost is clearly higher above `factor` times the old one plus `slack`. The slack allows for a lease renewal, and for
 * the status that a command fetches when it takes more than a second.
 */
const THRESHOLDS = {
  requests: { factor: 1.25, slack: 1 },
  'bytes sent': { factor: 1.25, slack: 8192 },
  'bytes received': { factor: 1.25, slack: 8192 },
  'failed requests': { factor: 1, slack: 0 },
  'writes over a quota': { factor: 1, slack: 0 },
} as const

type Cost = keyof typeof THRESHOLDS

/** What cannot be compared for a particular command. */
export interface Tolerance {
  /** In `live` output, which shows measurements, numbers, order and repetitions do not count. */
  readonly output?: 'live' | 'ignored'
  readonly ignoredCost?: Cost
}

/** What differs from run to run. */
const MASKS: readonly (readonly [RegExp, string])[] = [
  [/\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:[\d.]+)?(Z| ?[+-]\d\d:?\d\d| UTC)?|\b\d{13}\b/g, 'TIME'],
  [/127\.0\.0\.1:\d+/g, 'ADDRESS'],
  [/\b\d+\.\d+\.\d+\+[\da-f]+(-dirty)?/g, 'VERSION'],
  [/\b[\w-]+\.\d{10}\.[\w-]{100,}/g, 'TOKEN'],
  [/\bbalsa-[\d-]{10}-[\da-f]{8}\b/g, 'ARCHIVE'],
  [/\bage1\w+/g, 'KEY'],
  [/\b[\da-f]{8}-[\da-f-]{27}\b|\b[\da-f]{16,64}\b/g, 'ID'],
  [/(?<="(pid|lease|token|ageMs|leftMs|durationMs)":"?)\d+/g, 'N'],
  // A finished job's record is its fencing token.
  [/(?<=\/done=)\d+/g, 'N'],
  [/\b(\d+(\.\d+)? ?(ms|s|m|h|d) ?)+\b/g, 'DURATION '],
  [/ +/g, ' '],
]

/** What a user would notice after replacing the command and the node. Lower costs and new warnings break nothing. */
export function differencesOf(
  before: Outcome,
  after: Outcome,
  { output, ignoredCost }: Tolerance = {},
): string[] {
  const differences: string[] = []
  const add = (aspect: string, old: string | number, current: string | number): void =>
    void differences.push(`${aspect}: ${old} → ${current}`)
  const compare = (aspect: string, old: readonly string[], current: readonly string[]): void => {
    if (old.join('\n') === current.join('\n')) return
    const [removed, added] = [surplus(old, current), surplus(current, old)]
    if (removed.length + added.length === 0) add(aspect, 'one order', 'another')
    else add(aspect, removed.join(' | ') || 'nothing', added.join(' | ') || 'nothing')
  }
  compare('exit', [before.exit], [after.exit])
  // Masking megabytes would hold up the proxies, which run in the same process.
  if (before.stdout !== after.stdout)
    compare('output', linesOf(before.stdout, output), linesOf(after.stdout, output))
  compare('keys', before.keys.map(masked), after.keys.map(masked))
  // The wording of messages for people may change.
  const [oldWarnings, warnings] = [warningsIn(before.stderr), warningsIn(after.stderr)]
  if (warnings.length < oldWarnings.length) compare('warnings', oldWarnings, warnings)
  for (const cost of Object.keys(THRESHOLDS) as Cost[]) {
    if (cost === ignoredCost) continue
    // How often a refused request is sent again depends on timing. The other conditions compare these bytes.
    if (cost === 'bytes sent' && after.wasLimited) continue
    const { factor, slack } = THRESHOLDS[cost]
    if (after.costs[cost] > factor * before.costs[cost] + slack)
      add(cost, before.costs[cost], after.costs[cost])
  }
  return differences
}

function linesOf(text: string, output: Tolerance['output']): string[] {
  if (output === 'ignored') return []
  const fields = text.split('\n').flatMap(fieldsOf)
  // A release that is built from an archive does not know its commit.
  const lines = fields.filter((field) => !field.includes('"buildCommit":')).map(masked)
  if (output === undefined) return lines
  const shapes = lines.map((line) => line.replaceAll(/\d[\d.,]*(e-\d+| ?([KMG]i)?B\b)?/g, 'N').trim())
  return [...new Set(shapes)].sort()
}

/** Splits a line of JSON into its fields, so that a difference names only those that differ. */
function fieldsOf(line: string): string[] {
  const flatten = (value: unknown, path: string): string[] =>
    typeof value === 'object' && value !== null && Object.keys(value).length > 0
      ? Object.entries(value).flatMap(([name, inner]) => flatten(inner, `${path}"${name}":`))
      : [path + JSON.stringify(value)]
  try {
    return /^[[{]/.test(line) ? flatten(JSON.parse(line), '') : [line]
  } catch {
    return [line]
  }
}

function masked(text: string): string {
  const short = text.replaceAll(/[\da-f]{100,}/g, abbreviate)
  return MASKS.reduce((result, [pattern, mask]) => result.replaceAll(pattern, mask), short)
}

function abbreviate(value: string): string {
  return `<${value.length} bytes, #${createHash('sha256').update(value).digest('hex').slice(0, 8)}>`
}

function warningsIn(stderr: string): string[] {
  return stderr.match(/^balsa: warning: .*/gm) ?? []
}

/** The items that remain after each of `others` has removed one that equals it. */
function surplus(items: readonly string[], others: readonly string[]): string[] {
  const counts = new Map<string, number>()
  for (const other of others) counts.set(other, (counts.get(other) ?? 0) + 1)
  return items.filter((item) => {
    const count = counts.get(item) ?? 0
    counts.set(item, count - 1)
    return count <= 0
  })
}
