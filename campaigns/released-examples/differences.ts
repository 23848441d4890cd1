import type { Entry } from '../../src/index.ts'
import type { Fault, Outcome } from '../../test/example-effects/scenario.ts'

/** The previous release's wrong results, by scenario. The changelog must list each correction. */
export const CORRECTIONS: Readonly<Record<string, readonly string[]>> = {}

/** What a user would notice after replacing the library. Writing fewer entries breaks nothing. */
export function differencesOf(before: Outcome, after: Outcome, fault: Fault): string[] {
  const differences: string[] = []
  const compare = (label: string, ...lists: (string | number)[][]): void => {
    const [old, current] = lists.map((list) => masked(list.join(', ')) || 'none')
    if (old !== current) differences.push(`${label}: ${old} → ${current}`)
  }
  compare('effects', before.effects, after.effects)
  compare('exits', before.exits, after.exits)
  const [oldKeys, keys] = [before.keys.map(describeKey), after.keys.map(describeKey)]
  compare('keys', surplus(oldKeys, keys), surplus(keys, oldKeys))
  if (fault === 'none' && after.entries.some((count, i) => count > before.entries[i]!))
    compare('entries', before.entries, after.entries)
  return differences
}

function describeKey(entry: Entry): string {
  let value = entry.text()
  // The rest of a job's keys, such as tokens and process ids, differs from run to run.
  if (entry.keyText.endsWith('/done')) value = value.replace(/^\d+$/, 'TOKEN')
  if (entry.keyText.endsWith('.balsa-job')) value = entry.json<{ state: string }>().state
  return masked(`${entry.keyText}=${value}${entry.lease === undefined ? '' : ' (expires)'}`)
}

function masked(text: string): string {
  return text.replaceAll(/\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d{13}\b/g, 'TIME').replaceAll(/[\da-f-]{36}/g, 'UUID')
}

/** The items that occur more often than in `others`. */
function surplus(items: readonly string[], others: readonly string[]): string[] {
  const countIn = (list: readonly string[], item: string) => list.filter((each) => each === item).length
  return items.filter((item) => countIn(items, item) > countIn(others, item))
}
