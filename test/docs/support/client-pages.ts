import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'

/** The library's guides and its reference, as one text. */
export const CLIENT_PAGES = ['client.md', 'transactions.md', 'client-reference.md']
  .map((page) => readFileSync(new URL(`../../../docs/${page}`, import.meta.url), 'utf8'))
  .join('\n')

export function sectionOf(heading: string): string {
  const section = CLIENT_PAGES.split(/^##? /m).find((part) => part.startsWith(`${heading}\n`))
  assert.ok(section, `the library's pages have no section "${heading}"`)
  return section
}
