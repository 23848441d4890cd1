import { TextError } from '../../../common/text.ts'

/** A key to import, and the line where the file defines it. */
export interface Item {
  readonly key: Buffer
  readonly value: Buffer
  readonly ttlMs?: number | undefined
  readonly line: number
  /** Set on all lines of an undo file. `ifRevision` is the modRevision that the key must have; 0 if it must not exist. */
  readonly undo?: { readonly isDeletion: boolean; readonly ifRevision: number }
}

/**
 * Reports something that is not imported exactly as written. Each message is shown only for the first line that
 * triggers it.
 */
export type Warn = (line: number, message: string) => void

/** Creates the error for an invalid line in the file. */
export function lineError(line: number, message: string): TextError {
  return new TextError(`line ${line}: ${message}`)
}
