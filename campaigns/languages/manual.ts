import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'

const PAGES = ['other-languages', 'grpc-behavior'].map(
  (name) => new URL(`../../docs/${name}.md`, import.meta.url),
)

/** The code blocks in one language under a heading of the manual, up to the next heading. */
export function blocksUnder(heading: string, language = 'sh'): string[] {
  const sections = PAGES.flatMap((page) => readFileSync(page, 'utf8').split(/^#{2,} /m))
  const section = sections.find((text) => text.startsWith(`${heading}\n`)) ?? ''
  const blocks = Array.from(section.matchAll(/^```(\w+)\n(.*?)^```$/gms))
    .filter(([, name]) => name === language)
    .map(([, , code]) => code!)
  assert.ok(blocks.length > 0, `the manual has no ${language} block under "${heading}"`)
  return blocks
}
