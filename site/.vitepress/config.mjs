import { readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ENTRY_POINTS } from '../entry-points.mjs'
import { extendMarkdown, slugify } from '../markdown.mjs'
import { sidebarOf } from '../pages.mjs'
import { MINI_SEARCH } from '../search.mjs'

const ROOT = dirname(dirname(import.meta.dirname))

const readJson = (/** @type {string} */ path) => JSON.parse(readFileSync(join(ROOT, path), 'utf8'))

export default {
  title: `Balsa ${readJson('package.json').version}`,
  description: 'A replicated key-value store for configuration, coordination and service state.',
  srcDir: '.cache/pages',
  cacheDir: '.cache/vite',
  // links.mjs checks them, with their anchors.
  ignoreDeadLinks: true,
  // Otherwise, every page contains the sidebar's data and the list of all pages.
  metaChunk: true,
  // There is no icon, and browsers would request one.
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  markdown: {
    anchor: { slugify },
    // The highlighter does not know these two.
    languageAlias: { caddyfile: 'nginx', haproxy: 'ini' },
    languages: ['nginx', 'ini'],
    // GitHub gives braces no meaning.
    attrs: { disable: true },
    config: extendMarkdown,
  },
  vite: {
    // The search index is one large chunk, which is loaded only when someone searches.
    build: { chunkSizeWarningLimit: 4000 },
  },
  themeConfig: {
    nav: [
      { text: 'Documentation', link: '/docs/', activeMatch: '^/docs/' },
      { text: 'Commands', link: '/commands/', activeMatch: '^/commands/' },
      { text: 'API reference', link: '/api/', activeMatch: '^/api/' },
      { text: 'Security policy', link: '/SECURITY' },
    ],
    sidebar: {
      '/': sidebarOf(ROOT),
      '/commands/': readJson('site/.cache/pages/commands/sidebar.json'),
      '/api/': [
        {
          text: 'API reference',
          link: '/api/',
          items: ENTRY_POINTS.map(({ name }) => ({ text: name, link: `/api/${name}/` })),
        },
      ],
    },
    outline: [2, 3],
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        miniSearch: MINI_SEARCH,
      },
    },
  },
}
