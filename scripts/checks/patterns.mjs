/**
 * In a pattern, `*` stands for part of a name, `**\/` for any directories, and a final `/` for everything below.
 * Only a pattern that ends in `.md` matches Markdown.
 *
 * @param {readonly string[]} patterns
 * @returns {(file: string) => boolean}
 */
export function matcherOf(patterns) {
  const expressions = patterns.map(toRegExp)
  return (file) => expressions.some((it) => it.test(file))
}

/** @param {string} pattern */
function toRegExp(pattern) {
  const path = pattern
    .replaceAll(/[.+?^$|\\()[\]{}]/g, '\\$&')
    .replaceAll(/\*\*\/|\*/g, (wildcard) => (wildcard === '*' ? '[^/]*' : '(.*/)?'))
  const noMarkdown = pattern.endsWith('.md') ? '' : '(?!.*\\.md$)'
  return new RegExp(`^${noMarkdown}${path}${pattern.endsWith('/') ? '' : '$'}`)
}
