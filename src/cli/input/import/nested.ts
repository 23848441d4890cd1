import {
  type Alias,
  isAlias,
  isMap,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  parseAllDocuments,
  visit,
  type YAMLMap,
} from 'yaml'
import stripJsonComments from 'strip-json-comments'
import { type Item, lineError } from './item.ts'
import { partitionPoint } from '../../../common/binary-search.ts'

/** Aliases can form a cycle, or expand a small file exponentially. */
const MAX_DEPTH = 100
const MAX_NODES = 1_000_000

/** Tags that do not change the text of a value. */
const PLAIN_TAG = /^(?:!|tag:yaml\.org,2002:(?:str|int|float|bool|null|timestamp|map|seq))$/

/** Returns one item per leaf of a JSON document, which may have comments. Throws TextError. */
export function jsonItems(commented: string): Item[] {
  // Comments and trailing commas become spaces, so positions stay the same.
  const text = stripJsonComments(commented, { trailingCommas: true })
  const problem = syntaxProblem(text)
  if (problem !== undefined) {
    const line = text.slice(0, offsetOf(problem, text)).split('\n').length
    throw lineError(line, `invalid JSON: ${problem.replaceAll(/\s+/g, ' ')}`)
  }
  // JSON is valid YAML, and the YAML parser preserves what JSON.parse loses: positions, duplicate keys and the exact
  // digits of numbers.
  return yamlItems(text.replaceAll('\t', ' '))
}

/**
 * Returns one item per leaf of YAML documents, with its path as the key. Throws TextError.
 * @param selected the number of the only document to read, from 1. Empty documents do not count
 */
export function yamlItems(text: string, selected?: number): Item[] {
  const lineCounter = new LineCounter()
  const lineAt = (offset = 0): number => lineCounter.linePos(offset).line
  const lineOf = (node: Node): number => lineAt(node.range?.[0])
  // In the failsafe schema every scalar is a string, so `1.10` and `no` are kept as written.
  const documents = parseAllDocuments(text, {
    schema: 'failsafe',
    resolveKnownTags: false,
    uniqueKeys: false,
    prettyErrors: false,
    lineCounter,
  })
  const [error] = documents.flatMap(({ errors }) => errors)
  if (error) throw lineError(lineAt(error.pos[0]), `invalid YAML: ${error.message}`)
  const roots = documents.flatMap(({ contents }) =>
    contents === null || (isScalar(contents) && contents.source === '') ? [] : [contents],
  )
  if (selected !== undefined && selected > roots.length)
    throw lineError(1, `there is no document ${selected}: the file has ${roots.length}`)
  const items = new Map<string, Item>()
  for (const root of selected === undefined ? roots : [roots[selected - 1]!]) {
    for (const [key, item] of leavesOf(root, lineOf)) {
      const earlier = items.get(key)
      // Later documents are often alternatives, such as Spring's profiles, so none of them wins.
      if (earlier?.value.equals(item.value) === false)
        throw lineError(
          item.line,
          `${JSON.stringify(key)} has another value on line ${earlier.line}: choose a document with --document 1 to ${roots.length}`,
        )
      items.set(key, item)
    }
    if (items.size > MAX_NODES) throw lineError(lineOf(root), `more than ${MAX_NODES} names and values`)
  }
  return [...items.values()]
}

function leavesOf(root: Node, lineOf: (node: Node) => number): Map<string, Item> {
  if (isScalar(root)) throw lineError(lineOf(root), 'expected names with values, not a single value')

  const anchors = new Map<string, Node>()
  const targets = new Map<Alias, Node | undefined>()
  visit(root, {
    Node(_, node, path) {
      if (path.length > 2 * MAX_DEPTH) throw lineError(lineOf(node), 'nested too deeply')
      if (node.tag && !PLAIN_TAG.test(node.tag)) throw lineError(lineOf(node), `unsupported tag ${node.tag}`)
      if (isAlias(node)) targets.set(node, anchors.get(node.source))
      else if (node.anchor) anchors.set(node.anchor, node)
    },
  })

  let nodes = 0
  function resolve(node: Node, depth: number): Node {
    if (depth > MAX_DEPTH) throw lineError(lineOf(node), 'nested too deeply, or an alias refers to itself')
    if (++nodes > MAX_NODES) throw lineError(lineOf(node), `more than ${MAX_NODES} names and values`)
    if (!isAlias(node)) return node
    const target = targets.get(node)
    if (target === undefined) throw lineError(lineOf(node), `unknown alias *${node.source}`)
    return target
  }

  /** A map's own fields override merged ones, and earlier merges override later ones. */
  function fieldsOf(map: YAMLMap, depth: number): Map<string, Child> {
    const own = new Map<string, Child>()
    const merged = new Map<string, Child>()
    for (const pair of map.items) {
      const line = lineOf(pair.key as Node)
      const key = resolve(pair.key as Node, depth)
      const node = pair.value as Node | null
      if (!isScalar(key)) throw lineError(line, 'a key must be a string; quote values such as {{ name }}')
      if (key.source === '<<' && key.type === 'PLAIN') {
        const value = node && resolve(node, depth)
        for (const item of isSeq(value) ? value.items : [value]) {
          const source = item && resolve(item as Node, depth)
          if (!isMap(source)) throw lineError(line, '<< can only merge maps')
          for (const [name, child] of fieldsOf(source, depth + 1))
            if (!merged.has(name)) merged.set(name, child)
        }
        continue
      }
      const name = key.source ?? ''
      const earlier = own.get(name)
      if (earlier) throw duplicateKeyError(name, line, earlier.line)
      own.set(name, { node, line })
    }
    return new Map([...merged, ...own])
  }

  const items = new Map<string, Item>()
  function walk(child: Child, path: readonly string[]): void {
    const { line } = child
    const node = child.node && resolve(child.node, path.length)
    const children: [string, Child][] = isMap(node)
      ? [...fieldsOf(node, path.length)]
      : isSeq<Node>(node)
        ? node.items.map((item, index) => [String(index), { node: item, line: lineOf(item) }])
        : []
    for (const [name, next] of children) walk(next, [...path, name])
    if (children.length > 0 || path.length === 0) return

    const key = path.join('/')
    const value = isMap(node) ? '{}' : isSeq(node) ? '[]' : isScalar(node) ? (node.source ?? '') : ''
    if (key === '') throw lineError(line, 'the key is empty')
    if (!key.isWellFormed() || !value.isWellFormed()) throw lineError(line, 'unpaired surrogate in a string')
    const earlier = items.get(key)
    if (earlier) throw duplicateKeyError(key, line, earlier.line)
    items.set(key, { key: Buffer.from(key), value: Buffer.from(value), line })
  }
  walk({ node: root, line: lineOf(root) }, [])
  return items
}

interface Child {
  readonly node: Node | null
  readonly line: number
}

function duplicateKeyError(key: string, line: number, earlier: number): Error {
  return lineError(line, `duplicate key ${JSON.stringify(key)}, first defined on line ${earlier}`)
}

function syntaxProblem(text: string): string | undefined {
  try {
    JSON.parse(text)
    return undefined
  } catch (error) {
    return (error as Error).message
  }
}

/**
 * V8 reports no position for an unexpected token, so this searches for the shortest prefix of the text that contains
 * one.
 */
function offsetOf(problem: string, text: string): number {
  const position = / at position (\d+)/.exec(problem)?.[1]
  if (position !== undefined) return Number(position)
  return partitionPoint(
    text.trimEnd().length,
    (i) => !syntaxProblem(text.slice(0, i + 1))?.startsWith('Unexpected token'),
  )
}
