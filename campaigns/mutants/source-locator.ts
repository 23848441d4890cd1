import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import ts from 'typescript'
import type { Edit } from './mutant.ts'

/** A source token, excluding whitespace and comments. */
interface Token {
  readonly text: string
  readonly start: number
  readonly end: number
}

/** Where an edit applies, and the current names of the identifiers that it mentions. */
interface Match {
  readonly file: string
  readonly start: number
  readonly end: number
  readonly names: ReadonlyMap<string, string>
}

const TOKEN = /\s+|\/\/.*|\/\*[^]*?\*\/|('(?:\\.|[^'\\\n])*'|`(?:\\.|[^`\\])*`|#?[\w$]+|[^])/g

/**
 * Locates mutants' edits in the product's source. Edits are kept as originally written, and still apply after files
 * are moved or reformatted and identifiers are renamed.
 */
export class SourceLocator {
  readonly #texts = new Map<string, string>()
  readonly #tokens = new Map<string, readonly Token[]>()

  /** @param root the root of the tree */
  constructor(root: string) {
    for (const name of readdirSync(join(root, 'src'), { recursive: true, encoding: 'utf8' })) {
      const file = `src/${name.replaceAll('\\', '/')}`
      if (file.endsWith('.ts') && !file.startsWith('src/tools/'))
        this.#texts.set(file, readFileSync(join(root, file), 'utf8').replaceAll('\r\n', '\n'))
    }
  }

  /** Returns the changed files with their new text. Throws if an edit matches nowhere or more than once. */
  edit(edits: readonly Edit[]): Map<string, string> {
    const changed = new Map<string, string>()
    for (const edit of edits) {
      const { file, start, end, names } = this.#find(edit, changed)
      const text = changed.get(file) ?? this.#texts.get(file)!
      const replacement = edit.replace.replaceAll(TOKEN, (token) => names.get(token) ?? token)
      const result = text.slice(0, start) + replacement + text.slice(end)
      if (result === text) throw new Error(`${file}: the replacement changes nothing:\n${edit.find}`)
      changed.set(file, result)
    }
    return changed
  }

  /** Searches the edit's own file first, and tries an exact match before ignoring comments and whitespace. */
  #find(edit: Edit, changed: ReadonlyMap<string, string>): Match {
    const text = changed.get(edit.file) ?? this.#texts.get(edit.file) ?? ''
    const at = text.indexOf(edit.find)
    if (at >= 0 && !text.includes(edit.find, at + 1))
      return { file: edit.file, start: at, end: at + edit.find.length, names: new Map() }
    const wanted = tokensOf(edit.find)
    const others = [...this.#texts.keys()].filter((file) => file !== edit.file)
    const search = (files: readonly string[], renamed: boolean): Match[] =>
      files.flatMap((file) => matchesIn(file, this.#tokensOf(file, changed), wanted, renamed))
    for (const renamed of [false, true]) {
      for (const files of [this.#texts.has(edit.file) ? [edit.file] : [], others]) {
        const found = bestMatches(search(files, renamed))
        if (found.length === 1) return found[0]!
        if (found.length > 1)
          throw new Error(
            `${found.map(({ file }) => file).join(', ')}: matches more than once:\n${edit.find}`,
          )
      }
    }
    throw new Error(`no longer matches anything in src, formerly in ${edit.file}:\n${edit.find}`)
  }

  #tokensOf(file: string, changed: ReadonlyMap<string, string>): readonly Token[] {
    const text = changed.get(file)
    if (text !== undefined) return tokensOf(text)
    const known = this.#tokens.get(file) ?? tokensOf(this.#texts.get(file)!)
    this.#tokens.set(file, known)
    return known
  }
}

function tokensOf(text: string): Token[] {
  return Array.from(text.matchAll(TOKEN))
    .filter(([, token]) => token !== undefined)
    .map(({ 1: token, index }) => ({ text: token!, start: index, end: index + token!.length }))
}

function matchesIn(
  file: string,
  tokens: readonly Token[],
  wanted: readonly Token[],
  renamed: boolean,
): Match[] {
  const places: Match[] = []
  for (let at = 0; at + wanted.length <= tokens.length; at++) {
    const names = namesAt(tokens, at, wanted, renamed)
    if (names === undefined) continue
    places.push({ file, start: tokens[at]!.start, end: tokens[at + wanted.length - 1]!.end, names })
  }
  return places
}

/** Maps the names in `wanted` consistently to those at a position; undefined if the code there differs. */
function namesAt(
  tokens: readonly Token[],
  at: number,
  wanted: readonly Token[],
  renamed: boolean,
): Map<string, string> | undefined {
  const names = new Map<string, string>()
  for (const [i, { text }] of wanted.entries()) {
    const found = tokens[at + i]!.text
    if (found !== text && !(renamed && isName(text) && isName(found))) return undefined
    if (isName(text) && (names.get(text) ?? found) !== found) return undefined
    names.set(text, found)
  }
  return names
}

/** The matches that share the most names with the edit. */
function bestMatches(places: readonly Match[]): Match[] {
  const kept = ({ names }: Match): number => [...names].filter(([name, found]) => name === found).length
  const most = Math.max(...places.map(kept))
  return places.filter((place) => kept(place) === most)
}

const scanner = ts.createScanner(ts.ScriptTarget.Latest, true)
const known = new Map<string, boolean>()

/** True for identifiers, as opposed to keywords and numbers. */
function isName(text: string): boolean {
  let result = known.get(text)
  if (result === undefined) {
    scanner.setText(text)
    const kind = scanner.scan()
    result = kind === ts.SyntaxKind.Identifier || kind === ts.SyntaxKind.PrivateIdentifier
    known.set(text, result)
  }
  return result
}
