// Adapts VitePress's Markdown renderer to pages that were written for GitHub.

/** @typedef {{ type: string, content: string, attrSet(name: string, value: string): void }} Token */

/** A table with a longer cell contains sentences, which are unreadable in narrow columns. In characters. */
const MAX_SHORT_CELL = 40

/** More columns of sentences do not fit on a desktop either. */
const MAX_COLUMNS = 4

/**
 * Makes the same anchors as GitHub, so that links to headings work in both places.
 *
 * @param {string} heading
 */
export function slugify(heading) {
  return heading
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{N}_ -]/gu, '')
    .replaceAll(' ', '-')
}

/**
 * @param {object} markdown markdown-it
 * @param {{ rules: Record<'text' | 'code_inline' | 'table_open', (tokens: Token[], index: number, ...rest: unknown[]) => string> }} markdown.renderer
 */
export function extendMarkdown({ renderer: { rules } }) {
  // Vue would evaluate `{{ … }}`.
  for (const name of /** @type {const} */ (['text', 'code_inline'])) {
    const render = rules[name]
    rules[name] = (...args) => render(...args).replaceAll('{{', '&#123;&#123;')
  }
  rules.table_open = (tokens, start) => {
    const end = tokens.findIndex(({ type }, index) => index > start && type === 'table_close')
    return `<table tabindex="0" class="${labelTable(tokens.slice(start, end))}">\n`
  }
}

/**
 * Labels each cell with its column, so that style.css can show a row as a list where the table does not fit.
 *
 * @param {Token[]} tokens
 * @returns {string} the table's classes
 */
function labelTable(tokens) {
  const cellsOf = (/** @type {string} */ type) =>
    tokens.flatMap((token, index) => {
      const text = tokens[index + 1]?.content.replaceAll(/\]\([^)]*\)|<[^>]*>|[`*[\\]/g, '') ?? ''
      return token.type === type ? { token, text } : []
    })
  const columns = cellsOf('th_open')
  const cells = cellsOf('td_open')
  for (const [index, { token }] of cells.entries())
    token.attrSet('data-label', columns[index % columns.length]?.text ?? '')
  // A table of figures may have long row names.
  const values = cells.filter((_, index) => index % columns.length > 0)
  if (values.every(({ text }) => text.length <= MAX_SHORT_CELL)) return ''
  return columns.length > MAX_COLUMNS ? 'prose wide' : 'prose'
}
