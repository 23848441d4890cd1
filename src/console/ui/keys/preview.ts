import { formatBytes } from '../../../common/format.ts'
import type { Preview } from '../../keys/types.ts'
import { bytesOf, hexOf, INVISIBLE, textOf } from './bytes.ts'

/** The number of bytes that are shown of a binary value. */
const BINARY_BYTES = 8

/** Formats the start of a value as one line. */
export function previewText({ start, size }: Preview): string {
  if (size === 0) return '(empty)'
  const isCut = start.length < size
  // The cut may have split a character.
  const text = textOf(isCut ? start.replace(/[\xc0-\xff][\x80-\xbf]{0,2}$/, '') : start)
  if (text === undefined)
    return `0x${hexOf(start.slice(0, BINARY_BYTES))}${size > BINARY_BYTES ? '…' : ''} (${formatBytes(size)})`
  const line = text
    .replace(/[ \t\r\n]+/g, ' ')
    .replace(INVISIBLE, (character) => hexOf(bytesOf(character), '\\x'))
  return isCut ? `${line}…` : line
}
