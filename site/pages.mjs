// Copies the manual into VitePress's source directory, with everything that it links to. Files keep their paths, so
// that the same relative links work in the repository and in the site.
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { dirname, join, posix } from 'node:path'
import { REDIRECTS } from './redirects.mjs'

/** Fenced and inline code, which has no links, or else the target of a link within the repository. */
const CODE_OR_LINK = /^ *```[^]*?^ *```|`[^`\n]*`|(?<=\]\()(?![a-z]+:)([^)#\s]+)/gm

const IMAGE = /\.(png|svg)$/

/**
 * @param {string} root the repository
 * @param {string} out
 */
export function writePages(root, out) {
  const pagesIn = (/** @type {string} */ dir) =>
    readdirSync(join(root, dir))
      .filter((name) => name.endsWith('.md'))
      .map((name) => posix.join(dir, name))
  // The loop also visits the paths that it adds.
  const paths = new Set([...pagesIn('.'), ...pagesIn('docs')])
  for (const path of paths) {
    /** @param {string} target relative to the page */
    const follow = (target) => {
      const from = posix.dirname(pageOf(root, path))
      const linked = posix.join(from, target).replace(/\/$/, '')
      // The check of the finished site reports it, along with all other broken links.
      if (linked.startsWith('..') || !statOf(root, linked)) return target
      paths.add(linked)
      return `./${posix.relative(from, pageOf(root, linked))}`
    }
    const file = join(out, pageOf(root, path))
    mkdirSync(dirname(file), { recursive: true })
    writeFileSync(file, contentOf(root, path, follow))
  }
  for (const [from, to] of Object.entries(REDIRECTS)) writeFileSync(join(out, 'docs', from), redirectPage(to))
}

/**
 * The groups of links in docs/README.md, which is the only list of the pages.
 *
 * @param {string} root
 */
export function sidebarOf(root) {
  const groups = readFileSync(join(root, 'docs/README.md'), 'utf8').split(/^## /m).slice(1)
  return groups.map((group) => ({
    text: group.slice(0, group.indexOf('\n')),
    items: Array.from(group.matchAll(/\[([^\]]+)\]\(([^)]+)\)/g), ([, text, target = '']) => ({
      text,
      link: `/${pageOf(root, posix.join('docs', target))}`.replace(/index\.md$/, ''),
    })),
  }))
}

/**
 * @param {string} root
 * @param {string} path
 */
function statOf(root, path) {
  return statSync(join(root, path), { throwIfNoEntry: false })
}

/**
 * Where a file or directory of the repository is published.
 *
 * @param {string} root
 * @param {string} path
 */
function pageOf(root, path) {
  if (statOf(root, path)?.isDirectory()) return posix.join(path, 'index.md')
  if (posix.basename(path) === 'README.md') return posix.join(posix.dirname(path), 'index.md')
  return path.endsWith('.md') || IMAGE.test(path) ? path : `${path}.md`
}

/**
 * @param {string} root
 * @param {string} path
 * @param {(target: string) => string} follow publishes the target of a link, and returns its new address
 * @returns {string | Buffer}
 */
function contentOf(root, path, follow) {
  if (statOf(root, path)?.isDirectory()) {
    const readme = posix.join(path, 'README.md')
    return statOf(root, readme) ? contentOf(root, readme, follow) : directoryPage(root, path, follow)
  }
  const bytes = readFileSync(join(root, path))
  if (IMAGE.test(path)) return bytes
  if (!path.endsWith('.md')) return sourcePage(path, bytes.toString())
  return bytes
    .toString()
    .replaceAll(CODE_OR_LINK, (match, target) => (target === undefined ? match : follow(target)))
}

/**
 * @param {string} root
 * @param {string} path
 * @param {(target: string) => string} follow
 */
function directoryPage(root, path, follow) {
  // Only tracked files: the directory may also contain somebody's keys or data.
  const listed = execFileSync('git', ['ls-files', '-z'], { cwd: join(root, path), encoding: 'utf8' })
  // VitePress skips hidden files.
  const files = listed.split('\0').filter((file) => file !== '' && !/(^|\/)\./.test(file))
  const links = files.map((file) => `- [\`${file}\`](${follow(file)})`)
  return unlisted(`# \`${path}/\`\n\n${links.join('\n')}\n`, { pageClass: 'source' })
}

/**
 * @param {string} path
 * @param {string} text
 */
function sourcePage(path, text) {
  // Highlighting all of these files would take most of the build's time.
  const escaped = text.trimEnd().replaceAll(/[&<>]/g, (character) => `&#${character.charCodeAt(0)};`)
  const page = `# \`${path}\`\n\n<pre v-pre tabindex="0">${escaped}</pre>\n`
  return unlisted(page, { pageClass: 'source', aside: false })
}

/** @param {string} target */
function redirectPage(target) {
  const refresh = { 'http-equiv': 'refresh', content: `0; url=${target.replace(/\.md\b/, '.html')}` }
  return unlisted(`# Moved\n\nThis page has [moved](${target}).\n`, { head: [['meta', refresh]] })
}

/**
 * Keeps a page out of the search, and out of the order of previous and next pages.
 *
 * @param {string} text
 * @param {object} frontMatter
 */
function unlisted(text, frontMatter) {
  return `---\n${JSON.stringify({ search: false, prev: false, next: false, ...frontMatter })}\n---\n\n${text}`
}
