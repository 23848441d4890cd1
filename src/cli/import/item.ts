import { TextError } from '../../text.ts'

/** A key to import, and the line where the file defines it. */
export interface Item {
  readonly key: Buffer
  readonly value: Buffer
  readonly ttlMs?: number | undefined
  readonly line: number
}

/** Reports something that is not imported as the file has it. Only the first line with each message is shown. */
export type Warn = (line: number, message: string) => void

/** Creates the error for a mistake in a line of the file. */
export function lineError(line: number, message: string): TextError {
  return new TextError(`line ${line}: ${message}`)
}
