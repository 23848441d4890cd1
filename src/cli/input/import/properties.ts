import { type Item, lineError, type Warn } from './item.ts'

const ESCAPES: Readonly<Record<string, string>> = Object.freeze({ t: '\t', n: '\n', r: '\r', f: '\f' })

/** Parses a Java `.properties` file, as `Properties.load` does. Names keep their dots. Throws TextError. */
export function propertiesItems(text: string, warn: Warn): Item[] {
  const items = new Map<string, Item>()
  const lines = text.split('\n').map((line) => line.replace(/^[ \t\f]+/, ''))
  for (let next = 0; next < lines.length;) {
    const line = next + 1
    const parts = [lines[next++]!]
    if (/^([#!]|$)/.test(parts[0]!)) continue
    while (isEscaped(parts.at(-1)!, parts.at(-1)!.length))
      parts.push(parts.pop()!.slice(0, -1), lines[next++] ?? '')
    const statement = parts.join('')
    let end = 0
    while (end < statement.length && !'=: \t\f'.includes(statement[end]!))
      end += statement[end] === '\\' ? 2 : 1
    const name = unescape(statement.slice(0, end), line)
    const value = unescape(statement.slice(end).replace(/^[ \t\f]*[=:]?[ \t\f]*/, ''), line)
    if (name === '') throw lineError(line, 'the key is empty')
    if (items.has(name)) warn(line, `${JSON.stringify(name)} is defined again; the last value is imported`)
    if (value.includes('${')) warn(line, 'variables are not expanded')
    items.set(name, { key: Buffer.from(name), value: Buffer.from(value), line })
  }
  return [...items.values()]
}

/** True if an odd number of backslashes precedes this position. */
function isEscaped(text: string, at: number): boolean {
  let start = at
  while (text[start - 1] === '\\') start--
  return (at - start) % 2 === 1
}

function unescape(text: string, line: number): string {
  const plain = text.replaceAll(
    /\\(?:u([\dA-Fa-f]{4})|(.))/gs,
    (_, code: string | undefined, character: string) => {
      if (character === 'u') throw lineError(line, '\\u must be followed by four hexadecimal digits')
      return code === undefined ? (ESCAPES[character] ?? character) : String.fromCharCode(parseInt(code, 16))
    },
  )
  if (!plain.isWellFormed()) throw lineError(line, 'unpaired surrogate in a string')
  return plain
}
