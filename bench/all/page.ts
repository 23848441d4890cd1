import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { format, resolveConfig } from 'prettier'

/** The blocks are spread over these pages, which are read as one, so that they share a stamp. */
export const PAGES = ['docs/performance.md', 'docs/measurements.md']

const PAGE_BREAK = '\f'

/** What a section was measured with. */
export interface Origin {
  readonly commit: string
  /** Such as v26.15.1. */
  readonly node: string
}

/** The block that states the commit, the Node.js version and the hardware. */
const STAMP = 'measured'

/** Matches `<!--NAME-->…<!--/NAME-->`. While sections differ in origin, the first marker is `<!--NAME:COMMIT:NODE-->`. */
const BLOCK = /<!--([a-z]+)(?::(\w+):(\S+?))?-->(.*?)<!--\/\1-->/gs

export async function readPages(root: string): Promise<string> {
  return (await Promise.all(PAGES.map((page) => readFile(join(root, page), 'utf8')))).join(PAGE_BREAK)
}

export async function writePages(root: string, pages: string): Promise<void> {
  for (const [i, text] of pages.split(PAGE_BREAK).entries()) {
    const file = join(root, PAGES[i]!)
    await writeFile(file, await formatted(text, file))
  }
}

/** Returns the blocks that the page lacks, of those that are needed to save these sections. */
export function missingBlocks(page: string, sections: readonly string[]): string[] {
  const found = Array.from(page.matchAll(BLOCK), ([, name]) => name)
  return [STAMP, ...sections].filter((name) => !found.includes(name))
}

/**
 * Replaces a section's block, and updates the line that says what the page was measured with.
 * @throws Error if the page has no such block
 */
export function withSection(
  page: string,
  section: { readonly name: string; readonly markdown: string },
  { commit, node }: Origin,
  hardware: string,
): string {
  const [missing] = missingBlocks(page, [section.name])
  if (missing !== undefined)
    throw new Error(`the page has no markers <!--${missing}--> and <!--/${missing}-->`)
  const filled = withBlock(withOriginsMarked(page), section.name, section.markdown, `:${commit}:${node}`)
  const origins = originsOf(filled)
  const stamped = withBlock(
    filled,
    STAMP,
    `Measured on ${origins.join(', and on ')}. The machine has ${hardware}.`,
  )
  return origins.length === 1 ? stamped.replaceAll(`:${commit}:${node}-->`, '-->') : stamped
}

/** A page with one origin names it only in the stamp. This copies it to the marker of each filled block. */
function withOriginsMarked(page: string): string {
  const [, commit, node] = /^Measured on commit (\w+) with Node\.js (\S+)\. /m.exec(page) ?? []
  if (commit === undefined) return page
  return page.replace(BLOCK, (block, name: string, _commit, _node, content: string) =>
    name === STAMP || content.trim() === ''
      ? block
      : `<!--${name}:${commit}:v${node}-->${content}<!--/${name}-->`,
  )
}

function withBlock(page: string, name: string, markdown: string, suffix = ''): string {
  return page.replace(BLOCK, (block, found) =>
    found === name ? `<!--${name}${suffix}-->\n\n${markdown}\n\n<!--/${name}-->` : block,
  )
}

/** Names the sections too if they differ, so that a partial run cannot claim older figures for its commit. */
function originsOf(page: string): string[] {
  const origins = new Map<string, string[]>()
  for (const [, name, commit, node] of page.matchAll(BLOCK)) {
    if (commit === undefined) continue
    const origin = `commit ${commit} with Node.js ${node!.replace(/^v/, '')}`
    origins.set(origin, [...(origins.get(origin) ?? []), name!])
  }
  return [...origins].map(([origin, names]) =>
    origins.size === 1 ? origin : `${origin} (${names.join(', ')})`,
  )
}

/** A Markdown table. The first column is aligned to the left, and the others to the right. */
export function markdownTable(head: readonly string[], rows: readonly (readonly string[])[]): string {
  const rule = head.map((_, i) => (i === 0 ? '---' : '--:'))
  return [head, rule, ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replace(/[|\s]+/g, ' ')).join(' | ')} |`)
    .join('\n')
}

/** Aligns the tables as `npm run verify` expects them in this file. */
export async function formatted(markdown: string, filepath: string): Promise<string> {
  return format(markdown, { ...(await resolveConfig(filepath)), filepath })
}
