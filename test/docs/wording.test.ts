import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { describe, it } from 'node:test'
import { Command } from 'commander'
import { addGlobalOptions } from '../../src/cli/global-options.ts'
import { projectFiles } from '../support/project-files.ts'
import { linksOf } from './links.ts'

const ROOT = join(import.meta.dirname, '../..')

const PAGES = projectFiles(/\.md$/).filter((page) => !page.startsWith('test/'))

/** Seven or more hexadecimal digits, with both a letter and a digit, that are not part of a version or a path. */
const COMMIT = /(?<![\w+/-])(?=\d*[a-f])(?=[a-f]*\d)(?:[\da-f]{7,12}|[\da-f]{40})\b/g

const BRITISH = [
  /\b(?:behavi|col|fav|flav|hon|lab|neighb)our\w*/gi,
  /\b\w*(?:author|custom|initial|linear|maxim|minim|normal|optim|organ|recogn|serial|summar|synchron)is(?:e|ing|a)\w*/gi,
  /\b(?:acknowledgements?|afterwards|analyse|artefacts?|catalogue|centres?|grey|licences?|towards|whilst)\b/gi,
  // In capitals, CANCELLED is a gRPC status.
  /\b(?:[Cc]ancel|[Ll]abel|[Mm]odel|[Ss]ignal|[Tt]ravel)l(?:ed|ing)\b/g,
]

const NUMBERED_LEVEL = /\blevel(?:\]\([^)]*\))?\s+(?:(?:is|of|below|above)\s+)*\d+/gi

/** A version of Balsa, as opposed to a part of an address. */
const RELEASE = /(?<![\d.])0\.\d+\.\d+(?!\.?\d)/g

const TEST_REPORT =
  /\b(?:no\s+check\s+(?:runs|has)|(?:not|never)\s+(?:been\s+)?tested|(?:never|not\s+been)\s+run|untested|tested\s+(?:only|with))\b/gi
const LINK_TO_PLATFORMS = /\[[^\]]*\]\([\w/]*platforms\.md[^)]*\)/g

const MEASUREMENT = /\b(?:took|(?:blocked|paused)(?:\s+\w+){1,2}\s+for)\s+(?:about\s+|over\s+)?\d+/g

/** The README and docs, without the given pages and the reference that is generated from the .proto files. */
function manualWithout(...names: string[]): string[] {
  const others = [...names, 'api-reference'].map((name) => `docs/${name}.md`)
  return PAGES.filter((page) => /^(docs\/|README)/.test(page) && !others.includes(page))
}

function textOf(page: string): string {
  return readFileSync(join(ROOT, page), 'utf8')
}

function sectionOf(page: string, heading: string): string {
  const sections = textOf(page).split(/^## /m)
  const section = sections.find((each) => each.startsWith(`${heading}\n`))
  assert.ok(section, `${page} has no section "${heading}"`)
  return section
}

/** Each match with its page, except in the `exempt` text. */
function matchesOf(pattern: RegExp, pages: readonly string[], exempt: string | RegExp = ''): string[] {
  return pages.flatMap((page) =>
    Array.from(textOf(page).replace(exempt, '').matchAll(pattern), ([match]) => `${page}: ${match}`),
  )
}

describe('the manual', () => {
  it('names commits only in the table of versions, and once for all measurements', () => {
    const [, measured] = /Measured on commit (\w+)/.exec(textOf('docs/performance.md'))!
    const exempt = sectionOf('CHANGELOG.md', 'Versions')
    assert.deepEqual(matchesOf(COMMIT, PAGES, exempt), [`docs/performance.md: ${measured}`])
  })

  it('gives every recorded release a version', () => {
    const recorded = readdirSync(join(ROOT, 'test/recorded/releases')).join(' ').match(COMMIT)
    assert.ok(recorded)
    for (const commit of recorded) assert.ok(sectionOf('CHANGELOG.md', 'Versions').includes(commit), commit)
  })

  it('uses American spelling', () => {
    for (const pattern of BRITISH) assert.deepEqual(matchesOf(pattern, PAGES), [])
  })

  it('has the rules for feature levels only on the pages on upgrading', () => {
    const exempt = ['CHANGELOG.md', 'docs/upgrade.md']
    const pages = PAGES.filter((page) => !exempt.includes(page))
    assert.deepEqual(matchesOf(NUMBERED_LEVEL, pages), [])
  })

  it('names older releases only on the pages on upgrading', () => {
    const { version } = JSON.parse(textOf('package.json')) as { version: string }
    const named = matchesOf(RELEASE, manualWithout('upgrade'))
    assert.deepEqual(
      named.filter((match) => !match.endsWith(` ${version}`)),
      [],
    )
  })

  it('says what is not tested only in its table, or in a link to it', () => {
    assert.deepEqual(matchesOf(TEST_REPORT, manualWithout('platforms', 'testing'), LINK_TO_PLATFORMS), [])
  })

  it('quotes measured times only on the pages on performance', () => {
    assert.deepEqual(matchesOf(MEASUREMENT, manualWithout('performance', 'measurements')), [])
  })

  it('describes every global option', () => {
    const program = new Command()
    addGlobalOptions(program)
    const rows = sectionOf('docs/cli-reference.md', 'Global options').matchAll(/^\| `(--[\w-]+)/gm)
    assert.deepEqual(
      Array.from(rows, ([, flag]) => flag),
      program.options.filter(({ hidden }) => !hidden).map(({ long }) => long),
    )
  })

  it('lists the pages outside docs in its index too', () => {
    const listed = linksOf(textOf('docs/README.md')).map(({ path }) => posix.join('docs', path))
    assert.deepEqual(
      PAGES.filter((page) => !page.startsWith('docs/') && !listed.includes(page)),
      [],
    )
  })
})
