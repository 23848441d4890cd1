import type { Bytes } from '../../keys/types.ts'
import { bytesOf, fromHex, hexOf, textOf } from './bytes.ts'
import { indentJson, joinJson, jsonProblem } from './formats.ts'

/** A value in a text area, with what it takes to save it in the style in which it was stored. */
export type Draft =
  | { readonly notation: 'Hex'; readonly text: string }
  /** Text areas normalize line breaks to LF. */
  | { readonly notation: 'Text'; readonly text: string; readonly lineBreak: string }
  | JsonDraft

/** JSON that is stored on one line, and indented for editing. */
interface JsonDraft {
  readonly notation: 'JSON'
  readonly text: string
  readonly original: string
  /** The whitespace after each comma and colon. Python, for example, writes a space. */
  readonly space: '' | ' '
  /** False if the user chose to save the text as it is shown. */
  readonly savesOneLine: boolean
}

export type Notation = Draft['notation']

/** The notations in which a value can be edited without loss, best first. */
export function notationsOf(value: Bytes): Notation[] {
  const text = textOf(value)
  // Mixed line breaks would not survive a text area.
  if (text === undefined || (text.includes('\r') && /\r(?!\n)|(?<!\r)\n/.test(text))) return ['Hex']
  const isOneLineJson = /^ *[[{]/.test(text) && !text.trimEnd().includes('\n') && !jsonProblem(text)
  return isOneLineJson ? ['JSON', 'Text', 'Hex'] : ['Text', 'Hex']
}

/** Uses the best notation unless the preferred one is possible. */
export function draftOf(value: Bytes, preferred?: Notation): Draft {
  const possible = notationsOf(value)
  const notation = possible.find((each) => each === preferred) ?? possible[0]!
  if (notation === 'Hex')
    return { notation, text: value.replace(/[^]{1,16}/g, (line) => `${hexOf(line, ' ').trim()}\n`) }
  const text = textOf(value)!
  if (notation === 'Text')
    return { notation, text: text.replaceAll('\r\n', '\n'), lineBreak: text.includes('\r') ? '\r\n' : '\n' }
  const space = joinJson(text, '') === text.trim() ? '' : ' '
  return { notation, text: indentJson(text), original: text, space, savesOneLine: true }
}

/** The bytes to save. Undefined if the draft is invalid hex. */
export function valueOf(draft: Draft): Bytes | undefined {
  if (draft.notation === 'Hex') return fromHex(draft.text)
  if (draft.notation === 'Text') return bytesOf(draft.text.replaceAll('\n', draft.lineBreak))
  const { text, original, space, savesOneLine } = draft
  // In invalid JSON, there is no telling which whitespace is inside a string.
  if (!savesOneLine || jsonProblem(text)) return bytesOf(text)
  const line = joinJson(text, space)
  if (line === joinJson(original, space)) return bytesOf(original)
  return bytesOf(line + original.slice(original.trimEnd().length))
}
