import { isCollection, parseAllDocuments, visit } from 'yaml'
import type { Bytes } from '../../keys/types.ts'
import { arrayOf, hexOf, textOf } from './bytes.ts'

/** The ways to show a value. */
export const FORMATS = ['Text', 'JSON', 'YAML', 'Bytes'] as const
export type Format = (typeof FORMATS)[number]

/** YAML is slow to parse. More characters than this would freeze the tab. */
const LONGEST_YAML = 128 * 1024

/** Deeper levels are not indented further: the spaces would grow with the square of a value's size. */
const DEEPEST = 24

/** Guesses the format of a value. Nearly any text is valid YAML, so it also has to look like it. */
export function formatOf(value: Bytes): Format {
  const text = textOf(value)
  if (text === undefined) return 'Bytes'
  if (/^\s*[[{]/.test(text) && jsonProblem(text) === undefined) return 'JSON'
  return /^[\w.-]+:( .*)?\n/m.test(text) && 'text' in asYaml(text) ? 'YAML' : 'Text'
}

type Formatted = { readonly text: string } | { readonly problem: string }

/** Writes a value in a format, or says why that is not possible. */
export function formatted(value: Bytes, format: Format): Formatted {
  if (format === 'Bytes') return { text: hexDump(value) }
  const text = new TextDecoder().decode(arrayOf(value))
  return format === 'Text' ? { text } : format === 'JSON' ? asJson(text) : asYaml(text)
}

function jsonProblem(text: string): string | undefined {
  try {
    JSON.parse(text)
    return undefined
  } catch (error) {
    return `Invalid JSON: ${(error as Error).message}`
  }
}

/** Changes only the space between tokens. Parsing and printing would round large numbers, and drop repeated names. */
function asJson(text: string): Formatted {
  const problem = jsonProblem(text)
  if (problem !== undefined) return { problem }
  let depth = 0
  const newLine = (step: number): string => `\n${'  '.repeat(Math.min((depth += step), DEEPEST))}`
  return {
    text: text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\[\]|\{\}|[[\]{},:]|\s+/g, (token) => {
      if (token === '{' || token === '[') return token + newLine(1)
      if (token === '}' || token === ']') return newLine(-1) + token
      return token === ',' ? token + newLine(0) : token === ':' ? ': ' : token.trim()
    }),
  }
}

function asYaml(text: string): Formatted {
  if (text.length > LONGEST_YAML) return { problem: 'This value is too large to format as YAML.' }
  try {
    // With this schema, all scalars stay as they were written.
    const documents = parseAllDocuments(text, { schema: 'failsafe', uniqueKeys: false, logLevel: 'error' })
    for (const document of documents) {
      if (document.errors[0]) throw document.errors[0]
      visit(document, (_, node) => {
        if (isCollection(node) && node.items.length > 0) node.flow = false
      })
    }
    return { text: documents.map((document) => document.toString({ lineWidth: 0 })).join('') || text }
  } catch (error) {
    return { problem: `Invalid YAML: ${(error as Error).message.split(':\n')[0]}` }
  }
}

/** Writes lines of 16 bytes: their offset, their digits, and those that are ASCII. */
export function hexDump(value: Bytes): string {
  return value.replace(/[^]{1,16}/g, (line, at: number) => {
    const offset = at.toString(16).padStart(6, '0')
    return `${offset} ${hexOf(line, ' ').padEnd(48)}  ${line.replace(/[^ -~]/g, '·')}\n`
  })
}
