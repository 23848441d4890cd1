import { isCollection, parseAllDocuments, visit } from 'yaml'
import type { Bytes } from '../../keys/types.ts'
import { arrayOf, hexOf, textOf } from './bytes.ts'
import { describeKubernetes, isKubernetes } from './kubernetes.ts'

export type Format = 'Text' | 'JSON' | 'YAML' | 'Kubernetes' | 'Bytes'

/** The display formats to offer for a value. */
export function formatsOf(value: Bytes): Format[] {
  return isKubernetes(value) ? ['Kubernetes', 'Text', 'Bytes'] : ['Text', 'JSON', 'YAML', 'Bytes']
}

/** YAML is slow to parse. Longer text would freeze the tab. */
const MAX_YAML_LENGTH = 128 * 1024

/** Indentation stops at this depth. Otherwise, whitespace could grow quadratically with the size of the value. */
const MAX_INDENT_DEPTH = 24

/** The strings, punctuation and whitespace of valid JSON. */
const JSON_TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|\[\]|\{\}|[[\]{},:]|\s+/g

/** Guesses the format of a value. Almost any text is valid YAML, so it must also look like YAML. */
export function formatOf(value: Bytes): Format {
  const text = textOf(value)
  if (text === undefined) return describeKubernetes(value) === undefined ? 'Bytes' : 'Kubernetes'
  if (/^\s*[[{]/.test(text) && jsonProblem(text) === undefined) return 'JSON'
  return /^[\w.-]+:( .*)?\n/m.test(text) && 'text' in asYaml(text) ? 'YAML' : 'Text'
}

type Formatted = { readonly text: string } | { readonly problem: string }

/** Formats a value, or explains why it cannot be formatted. */
export function formatValue(value: Bytes, format: Format): Formatted {
  if (format === 'Bytes') return { text: hexDump(value) }
  if (format === 'Kubernetes') {
    const text = describeKubernetes(value)
    return text === undefined ? { problem: 'This value is not a valid Kubernetes object.' } : { text }
  }
  const text = new TextDecoder().decode(arrayOf(value))
  return format === 'Text' ? { text } : format === 'JSON' ? asJson(text) : asYaml(text)
}

/** Explains why text is not JSON. Returns undefined if it is. */
export function jsonProblem(text: string): string | undefined {
  try {
    JSON.parse(text)
    return undefined
  } catch (error) {
    return `Invalid JSON: ${(error as Error).message}`
  }
}

function asJson(text: string): Formatted {
  const problem = jsonProblem(text)
  return problem === undefined ? { text: indentJson(text) } : { problem }
}

/**
 * Indents valid JSON, changing only the whitespace between tokens. Parsing and reserializing would round large numbers,
 * reorder keys and drop duplicates.
 */
export function indentJson(text: string): string {
  let depth = 0
  const newLine = (step: number): string => `\n${'  '.repeat(Math.min((depth += step), MAX_INDENT_DEPTH))}`
  return text.replace(JSON_TOKEN, (token) => {
    if (token === '{' || token === '[') return token + newLine(1)
    if (token === '}' || token === ']') return newLine(-1) + token
    return token === ',' ? token + newLine(0) : token === ':' ? ': ' : token.trim()
  })
}

/** Puts valid JSON on one line, with `space` after each comma and colon. */
export function joinJson(text: string, space: string): string {
  return text.replace(JSON_TOKEN, (token) => (token === ',' || token === ':' ? token + space : token.trim()))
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
