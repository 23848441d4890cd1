// VitePress checks neither anchors nor the sidebar, so the links are checked in the finished HTML instead.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/** Stands for wherever the site is served. It is never contacted. */
const ORIGIN = 'http://site.invalid'

/**
 * Describes each link or image within the site whose file or anchor does not exist.
 *
 * @param {string} dir the built site
 * @param {string} base the path that it is served under
 * @returns {string[]}
 */
export function brokenLinks(dir, base) {
  const files = readdirSync(dir, { recursive: true, encoding: 'utf8' }).map((file) =>
    file.replaceAll('\\', '/'),
  )
  const pages = new Map(
    files.sort().map((file) => {
      const html = file.endsWith('.html') ? readFileSync(join(dir, file), 'utf8') : ''
      return [base + file, { file, ids: valuesOf(html, 'id'), links: valuesOf(html, 'href|src') }]
    }),
  )
  /** @type {Map<string, string[]>} A broken link of the sidebar is on every page. */
  const pagesByProblem = new Map()
  for (const [path, { file, links }] of pages) {
    for (const link of links) {
      const url = new URL(link, ORIGIN + path)
      if (url.origin !== ORIGIN) continue
      const target = pages.get(decodeURIComponent(url.pathname).replace(/\/$/, '/index.html'))
      const anchor = decodeURIComponent(url.hash.slice(1))
      if (target !== undefined && (anchor === '' || target.ids.has(anchor))) continue
      const problem = `${url.pathname}${url.hash}: no such ${target === undefined ? 'file' : 'heading'}`
      pagesByProblem.set(problem, [...(pagesByProblem.get(problem) ?? []), file])
    }
  }
  return Array.from(pagesByProblem, ([problem, from]) => {
    const others = from.length > 3 ? ` and ${from.length - 3} more` : ''
    return `${problem}, linked from ${from.slice(0, 3).join(', ')}${others}`
  })
}

/**
 * @param {string} html
 * @param {string} attribute a regular expression
 */
function valuesOf(html, attribute) {
  const pattern = new RegExp(`<[a-z][^<>]*? (?:${attribute})="([^"]*)"`, 'g')
  return new Set(Array.from(html.matchAll(pattern), ([, value = '']) => value))
}
