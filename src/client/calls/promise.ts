import { isUtf8 } from 'node:buffer'
import { types } from 'node:util'
import { BalsaError } from '../../common/errors.ts'
import { withContext } from './error-context.ts'

/** Keys in messages are truncated to this many characters, or bytes if shown in hexadecimal. */
const MAX_SHOWN_LENGTH = 48

/**
 * Creates the promise for a call. If it rejects, the error names the call and includes the caller in its stack trace.
 *
 * @param method the client method's name
 * @param subject the key, the keys of a read, the pairs of a putMany, or a revision. Not validated yet, so it can be
 *   anything
 * @param start starts the call. Throws a BalsaError if the arguments are invalid.
 */
export function promiseOf<Result>(
  method: string,
  subject: unknown,
  start: (resolve: (result: Result) => void, reject: (error: Error) => void) => void,
): Promise<Result> {
  return new Promise((resolve, reject) => {
    try {
      start(resolve, (error) => resolve(rejection(error, method, subject)))
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
      nameError(error, method, subject)
      // Omit this function from the stack trace, so that the caller comes first.
      Error.captureStackTrace(error, promiseOf)
      reject(error)
    }
  })
}

/**
 * Rejects with a call's error. The error was created in a response or timer callback, so its stack does not include
 * the caller. Capturing the caller's stack on every call would cost more than the call itself. But V8 tracks who
 * awaits a promise: a stack trace captured in an async function continues with the functions that await it.
 */
async function rejection(error: Error, method: string, subject: unknown): Promise<never> {
  // For an internal bug, the original stack is more useful.
  if (!(error instanceof BalsaError)) throw error
  // It takes two microtasks for the call's promise to start awaiting this one.
  await Promise.resolve()
  await Promise.resolve()
  const { stack } = error
  nameError(error, method, subject)
  Error.captureStackTrace(error, rejection)
  // If nothing awaits the call, keep the original stack.
  if (!error.stack?.includes('\n    at ')) error.stack = stack ?? ''
  throw error
}

/** Like `promiseOf`, for a method that throws synchronously if its arguments are invalid. */
export function resultOf<Result>(method: string, start: () => Result): Result {
  try {
    return start()
  } catch (error) {
    if (error instanceof BalsaError) Error.captureStackTrace(nameError(error, method), resultOf)
    throw error
  }
}

/** Prefixes an error's message with its call, and returns the error. */
export function nameError(error: BalsaError, method: string, subject?: unknown): BalsaError {
  const context = { method, subject: subjectOf(subject), message: error.message }
  withContext(error, context).message = `${method}${context.subject}: ${context.message}`
  return error
}

export function subjectOf(subject: unknown): string {
  if (typeof subject === 'number') return ` ${subject}`
  if (!Array.isArray(subject)) return keyText(subject)
  const [first, ...others] = subject as unknown[]
  // For a pair, show its key.
  const key = keyText(Array.isArray(first) ? first[0] : first)
  return others.length === 0 ? key : `${key} and ${others.length} more`
}

/** Formats a key for a message: truncated, printable, and with a leading space. Empty if it is not a key. */
function keyText(key: unknown): string {
  if (typeof key === 'string') return ` ${quoted(key)}`
  if (!types.isUint8Array(key)) return ''
  if (isUtf8(key)) return ` ${quoted(Buffer.from(key).toString())}`
  return ` 0x${Buffer.from(key.subarray(0, MAX_SHOWN_LENGTH)).toString('hex')}${key.length > MAX_SHOWN_LENGTH ? '…' : ''}`
}

function quoted(text: string): string {
  const short = [...text.slice(0, 2 * MAX_SHOWN_LENGTH)].slice(0, MAX_SHOWN_LENGTH).join('')
  // JSON does not escape all terminal control characters and invisible characters.
  return JSON.stringify(short.length < text.length ? `${short}…` : text).replace(
    /[\p{C}\u2028\u2029]/gu,
    (character) => `\\u{${character.codePointAt(0)!.toString(16)}}`,
  )
}
