/** Returns the known name most similar to `given`, or undefined if none is close enough. */
export function nearest(given: string, known: readonly string[]): string | undefined {
  const normalize = (name: string) => name.toLowerCase().replaceAll(/^balsa_|[-_]/g, '')
  const target = normalize(given)
  let best: string | undefined
  let bestDistance = Math.floor(target.length / 3) + 1
  for (const name of known) {
    const distance = editDistance(target, normalize(name))
    if (distance < bestDistance) [best, bestDistance] = [name, distance]
  }
  // Also accepts a known name with a suffix, such as `dataDir` for `data`.
  return best ?? known.find((name) => normalize(name).length > 3 && target.startsWith(normalize(name)))
}

/**
 * The Levenshtein distance: the number of substitutions, insertions and deletions that turn one string into the
 * other.
 */
function editDistance(from: string, to: string): number {
  let row = Array.from({ length: to.length + 1 }, (_, column) => column)
  for (let i = 1; i <= from.length; i++) {
    const next = [i]
    for (let j = 1; j <= to.length; j++) {
      const substituted = row[j - 1]! + (from[i - 1] === to[j - 1] ? 0 : 1)
      next.push(Math.min(substituted, row[j]! + 1, next[j - 1]! + 1))
    }
    row = next
  }
  return row[to.length]!
}

/**
 * Matches characters that are invisible but change the value: control characters, format and direction marks, and
 * unusual spaces. The two joiners (U+200C, U+200D) are allowed, because some scripts need them.
 */
const INVISIBLE = /(?![\u200c\u200d])[\p{Cc}\p{Cf}\p{Zl}\p{Zp}\u00a0\u202f]/u

const CHARACTER_NAMES: ReadonlyMap<string, string> = new Map([
  ['\r', 'carriage return'],
  ['\n', 'line break'],
  ['\t', 'tab'],
  ['\u00a0', 'no-break space'],
  ['\u200b', 'zero-width space'],
  ['\ufeff', 'byte order mark'],
])

/** Describes the first invisible character in a string, such as "an invisible carriage return (U+000D) at the end". */
export function describeInvisible(text: string): string | undefined {
  const match = INVISIBLE.exec(text)
  if (match === null) return undefined
  const [character] = match
  const code = character.codePointAt(0)!.toString(16).toUpperCase().padStart(4, '0')
  const before = text.slice(0, match.index)
  const rest = text.slice(match.index + character.length)
  const location = rest === '' ? 'at the end' : before === '' ? 'at the start' : `after "${before}"`
  return `an invisible ${CHARACTER_NAMES.get(character) ?? 'character'} (U+${code}) ${location}`
}

export function withoutInvisible(text: string): string {
  return text.replaceAll(new RegExp(INVISIBLE, 'gu'), '')
}
