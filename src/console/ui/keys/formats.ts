import { isCollection, parseAllDocuments, visit } from 'yaml'
import type { Bytes } from '../../keys/types.ts'
import { arrayOf, hexOf, textOf } from './bytes.ts'

/** The display formats for a value. */
export const FORMATS = ['Text', 'JSON', 'YAML', 'Bytes'] as const
export type Format = (typeof FORMATS)[number]

/** YAML is slow to parse. Longer text would freeze the tab. */
const MAX_YAML_LENGTH = 128 * 1024

/** Indentation stops at this depth. Otherwise, whitespace could grow quadratically with the size of the value. */
const MAX_INDENT_DEPTH = 24

/** Guesses the format of a value. Almost any text is valid YAML, so it must also look like YAML. */
export function formatOf(value: Bytes): Format {
  const text = textOf(value)
  if (text === undefined) return 'Bytes'
  if (/^\s*[[{]/.test(text) && jsonProblem(text) === undefined) return 'JSON'
  return /^[\w.-]+:( .*)?\n/m.test(text) && 'text' in asYaml(text) ? 'YAML' : 'Text'
}

type Formatted = { readonly text: string } | { readonly problem: string }

/** Formats a value, or explains why it cannot be formatted. */
export function formatValue(value: Bytes, format: Format): Formatted {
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

/**
 * Changes only the whitespace between tokens. Parsing and reserializing would round large numbers and drop duplicate
 * keys.
 */
function asJson(text: string): Formatted {
  const problem = jsonProblem(text)
  if (problem !== undefined) return { problem }
  let depth = 0
  const newLine = (step: number): string => `\n${'  '.repeat(Math.min((depth += step), MAX_INDENT_DEPTH))}`
  return {
    text: text.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|\[\]|\{\}|[[\]{},:]|\s+/g, (token) => {
      if (token === '{' || token === '[') return token + newLine(1)
      if (token === '}' || token === ']') return newLine(-1) + token
      return token === ',' ? token + newLine(0) : token === ':' ? ': ' : token.trim()
    }),
  }
}

function asYaml(text: string): Formatted {
  if (text.length > MAX_YAML_LENGTH) return { problem: 'This value is too large to format as YAML.' }
  try {
    // This schema preserves all scalars as written.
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

/** Formats 16 bytes per line: offset, hex digits and printable ASCII. */
export function hexDump(value: Bytes): string {
  return value.replace(/[^]{1,16}/g, (line, at: number) => {
    const offset = at.toString(16).padStart(6, '0')
    return `${offset} ${hexOf(line, ' ').padEnd(48)}  ${line.replace(/[^ -~]/g, '·')}\n`
  })
}
