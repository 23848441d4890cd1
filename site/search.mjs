// The options of MiniSearch. VitePress sends functions to the browser as text, so those in `searchOptions` cannot use
// anything outside themselves. The others run only while the index is built.
import { SYNONYMS } from './synonyms.mjs'

/** @typedef {{ id: string, title: string, titles: string[], text: string }} Section */

export const MINI_SEARCH = {
  options: {
    fields: ['title', 'titles', 'text', 'synonyms'],
    /** @type {(section: Section, field: keyof Section | 'synonyms') => string | string[]} */
    extractField: (section, field) => (field === 'synonyms' ? synonymsOf(section) : section[field]),
    tokenize: wordsOf,
    // A half-typed word may be longer than its stem, and a variable or a metric is also found by its parts.
    processTerm: (/** @type {string} */ word) => [
      ...new Set([word, ...word.split('_')].flatMap((term) => [term, stemOf(term)])),
    ],
  },
  searchOptions: {
    combineWith: 'AND',
    tokenize: wordsOf,
    processTerm: stemOf,
    // A short word is one typo away from too many others: "oom" from "room".
    fuzzy: (/** @type {string} */ term) => term.length > 4 && 0.2,
    weights: { fuzzy: 0.1, prefix: 0.15 },
    boost: { title: 4, synonyms: 8, titles: 1, text: 2 },
    boostDocument: weightOf,
  },
}

/**
 * Splits text into words. Every word of a query must match, so those that only make it a question are dropped.
 *
 * @param {string} text
 */
function wordsOf(text) {
  const filler = /^(an?|are|can|do|does|for|how|i|in|is|it|my|of|on|s|should|t|the|to|what|why|with)$/
  const words = [...(text.toLowerCase().match(/[\p{L}\p{N}_]+/gu) ?? [])]
  const meaningful = words.filter((word) => !filler.test(word))
  return meaningful.length > 0 ? meaningful : words
}

/**
 * Removes English endings, so that "rotating" finds "rotate" and "rotation". The stem is always a prefix of the word,
 * which the highlighting of results relies on.
 *
 * @param {string} word
 */
function stemOf(word) {
  return word
    .replace(/(?<=..[^su])s$/, '')
    .replace(/(?<=.{4})(ment|ion|ied|ie|y)$|(?<=.{3})(ing|ed|e)$/, '')
    .replace(/(?<=..)([gnpt])\1$/, '$1')
}

/**
 * Ranks the guides first. The references have many short sections, which would otherwise outrank them.
 *
 * @param {string} address
 * @param {string} _term
 * @param {Pick<Section, 'titles'>} section
 */
function weightOf(address, _term, { titles }) {
  if (/\/(api|src)\/|\/(api-reference|CHANGELOG|CONTRIBUTING)\./.test(address)) return 0.25
  if (/\/commands\/|\/(architecture|testing|raft-by-chapters)\./.test(address)) return 0.7
  // A page about a subject comes before a section about it.
  return titles.length === 0 ? 1.3 : 1
}

/**
 * A heading, with the other words for its subject.
 *
 * @param {Section} section
 */
function synonymsOf({ id, title }) {
  // The names of types and fields are not English.
  if (/\/api(\/|-reference\.)/.test(id)) return title
  const matching = Object.entries(SYNONYMS).filter(([phrase]) => hasPhrase(title, phrase))
  return [title, ...matching.map(([, synonyms]) => synonyms)].join(' ')
}

/**
 * @param {string} heading
 * @param {string} phrase
 */
export function hasPhrase(heading, phrase) {
  const normalize = (/** @type {string} */ text) => ` ${wordsOf(text).map(stemOf).join(' ')} `
  return normalize(heading).includes(normalize(phrase))
}
