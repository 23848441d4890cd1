import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { basename, dirname, join, sep } from 'node:path'
import { describe, it } from 'node:test'
import { REDIRECTS } from '../../site/redirects.mjs'
import { grepProject, projectFiles } from '../support/project-files.ts'
import { anchorsOf, deadLinks, linksOf } from './links.ts'

const ROOT = dirname(dirname(import.meta.dirname))

/** Pages that the messages, alerts and deployment files of earlier releases name. */
const NAMED_BY_RELEASES = [
  ...['backup', 'chaos', 'checking', 'client', 'client-monitoring', 'configuration', 'deploy', 'docker'],
  ...['errors', 'etcd', 'install', 'kubernetes', 'leases', 'leases-and-locks', 'members', 'metrics'],
  ...['recipes', 'recovery', 'security', 'several-hosts', 'systemd', 'test-clusters', 'users'],
]

describe('the documentation', () => {
  const pages = projectFiles(/\.md$/)
  const textOf = (page: string) => readFileSync(join(ROOT, page), 'utf8')

  it('has pages', () =>
    assert.ok(pages.includes('README.md') && pages.some((page) => page.startsWith('docs/'))))

  for (const page of pages) {
    it(`has no broken links in ${page}`, () => {
      assert.deepEqual(deadLinks(ROOT, page), [])
    })
  }

  it('keeps or redirects the pages that earlier releases name', () => {
    assert.deepEqual(
      NAMED_BY_RELEASES.filter((name) => !pages.includes(`docs/${name}.md`) && !(`${name}.md` in REDIRECTS)),
      [],
    )
  })

  it('keeps the headings that earlier releases name', () => {
    const headings = { deploy: 'kubernetes', operations: 'upgrade', recipes: 'keyv' }
    for (const [name, anchor] of Object.entries(headings))
      assert.ok(anchorsOf(textOf(`docs/${name}.md`)).includes(anchor), `${name}.md#${anchor}`)
  })

  it('redirects only from pages that are gone, to headings that exist', () => {
    for (const [from, to] of Object.entries(REDIRECTS)) {
      const [page = '', anchor] = `docs/${to}`.split('#')
      assert.ok(!pages.includes(`docs/${from}`) && pages.includes(page), from)
      assert.ok(anchor === undefined || anchorsOf(textOf(page)).includes(anchor), to)
    }
  })

  it('has every page and heading that the source and the deployment files name', () => {
    const lines = grepProject(/docs\//, /^(src|deploy|docker|protos)\//)
    const named = lines.join('\n').match(/\bdocs\/[a-z-]+\.md(#[a-z-]+)?/g)
    assert.ok(named)
    for (const link of new Set(named)) {
      const [page = '', anchor] = link.split('#')
      assert.ok(pages.includes(page), link)
      assert.ok(anchor === undefined || anchorsOf(textOf(page)).includes(anchor), link)
    }
  })

  it('links from packaged pages only to packaged files', () => {
    const { files } = JSON.parse(textOf('package.json')) as { files: string[] }
    const isPackaged = (path: string) =>
      [...files, 'README.md', 'LICENSE'].some((file) => (path + sep).startsWith(join(file) + sep))
    const outside = pages
      .filter((page) => isPackaged(join(page)))
      .flatMap((page) =>
        linksOf(textOf(page))
          .filter(({ path }) => path !== '' && !isPackaged(join(dirname(page), path)))
          .map(({ path }) => `${page}: ${path}`),
      )
    assert.deepEqual(outside, [], 'name these files in backticks instead of linking them')
  })

  it('lists every docs page in docs/README.md', () => {
    const index = ['README.md', ...linksOf(textOf('docs/README.md')).map(({ path }) => path)]
    const inDocs = pages.filter((page) => /^docs\/[^/]+\.md$/.test(page))
    assert.deepEqual(
      inDocs.filter((page) => !index.includes(basename(page))),
      [],
    )
  })

  it('is checked by a test that detects broken links', () => {
    assert.deepEqual(linksOf('[a](b.md#c) [d](https://e) [f](#g)'), [
      { path: 'b.md', anchor: 'c' },
      { path: '', anchor: 'g' },
    ])
    assert.deepEqual(anchorsOf('# A thing\n## What’s next?'), ['a-thing', 'whats-next'])
  })
})
