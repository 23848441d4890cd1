import type { Outcome, Verdict } from './campaign.ts'

/** A campaign's results by file class. */
export function table(outcomes: readonly Outcome[]): string {
  const rows = [...new Set(outcomes.map(({ fileClass }) => fileClass))].map((fileClass) => {
    const of = outcomes.filter((outcome) => outcome.fileClass === fileClass)
    return [fileClass, of.length, count(of, 'detected'), count(of, 'harmless'), count(of, 'missed')]
  })
  return [['file class', 'corruptions', 'detected', 'harmless', 'missed'], ...rows]
    .map(
      ([name, ...numbers]) => String(name).padEnd(14) + numbers.map((n) => String(n).padStart(12)).join(''),
    )
    .join('\n')
}

/** The summary line that scripts parse. */
export function lastLine(outcomes: readonly Outcome[]): string {
  const [detected, harmless, missed] = [
    count(outcomes, 'detected'),
    count(outcomes, 'harmless'),
    count(outcomes, 'missed'),
  ]
  return `corruptions: ${outcomes.length}, detected: ${detected}, harmless: ${harmless}, missed: ${missed}`
}

function count(outcomes: readonly Outcome[], wanted: Verdict): number {
  return outcomes.filter(({ verdict }) => verdict === wanted).length
}
