import { existsSync, readFileSync } from 'node:fs'
import { dirname, join } from 'node:path'

interface Link {
  /** Relative to the page; empty for a link within it. */
  readonly path: string
  readonly anchor: string
}

/** The links of a page to files of the project. */
export function linksOf(text: string): Link[] {
  const targets = Array.from(text.matchAll(/\]\(([^)\s]+)\)/g), ([, target = '']) => target)
  return targets
    .filter((target) => !/^https?:/.test(target))
    .map((target) => {
      const [path = '', anchor = ''] = target.split('#')
      return { path, anchor }
    })
}

/** The anchors of a page's headings, as GitHub makes them. */
export function anchorsOf(text: string): string[] {
  const headings = Array.from(text.matchAll(/^#+ (.*)$/gm), ([, heading = '']) => heading)
  const formerHeadings = Array.from(text.matchAll(/<a id="([\w-]+)"><\/a>/g), ([, id = '']) => id)
  return [...headings, ...formerHeadings].map((heading) =>
    heading
      .toLowerCase()
      .replaceAll(/[^\w -]/g, '')
      .replaceAll(' ', '-'),
  )
}

/** The links of a page below `root` whose file or heading does not exist. */
export function deadLinks(root: string, page: string): Link[] {
  const textOf = (file: string) => readFileSync(join(root, file), 'utf8')
  return linksOf(textOf(page)).filter(({ path, anchor }) => {
    const target = path === '' ? page : join(dirname(page), path)
    if (!existsSync(join(root, target))) return true
    return anchor !== '' && !anchorsOf(textOf(target)).includes(anchor)
  })
}
