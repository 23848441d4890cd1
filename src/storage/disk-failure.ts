import {
  DamagedDataError,
  DiskError,
  DiskFullError,
  StopError,
  WrongDirectoryError,
} from '../common/errors.ts'

/** The code and message of an operating system or LevelDB error, without abstract-level's wrapper. */
interface Failure {
  readonly code: string
  readonly message: string
}

/**
 * Converts a failed write into the error that stops the node: DiskFullError if the disk is full, otherwise DiskError.
 * There is no way to know how much of the data was written.
 */
export function writeFailure(error: unknown, context: string): StopError {
  if (error instanceof StopError) return error
  const failure = failureOf(error)
  if (isDiskFull(failure)) {
    return new DiskFullError(
      `${context}: no space left on device. Free up some space or inodes, then try again.`,
      {
        cause: error,
      },
    )
  }
  return new DiskError(`${context}: ${failure.message}`, { cause: error })
}

const NAMES_FILE = Symbol('namesFile')

/** Like `writeFailure`, for a file or directory that may have been written under a temporary name. */
export function fileWriteFailure(error: unknown, path: string): StopError {
  if (error instanceof StopError) return error
  return Object.defineProperty(writeFailure(error, `${path} cannot be written`), NAMES_FILE, { value: true })
}

export function isFileWriteFailure(error: Error): boolean {
  return NAMES_FILE in error
}

/**
 * Converts a failed read into DamagedDataError if LevelDB found its files corrupt or missing, and into DiskError
 * otherwise.
 */
export function readFailure(error: unknown, context: string): StopError {
  if (error instanceof StopError) return error
  const failure = failureOf(error)
  if (isCorruption(failure)) return damaged(`${context}: ${failure.message}`, error)
  return new DiskError(`${context}: ${failure.message}`, { cause: error })
}

/**
 * Converts a failure to open a database into WrongDirectoryError if another process has it open, DamagedDataError if
 * its files are corrupt or missing, DiskFullError if the disk is full (LevelDB writes on open), and DiskError
 * otherwise.
 *
 * @param isNew true if the database was being created, so that it has nothing to lose
 */
export function openFailure(error: unknown, location: string, isNew = false): StopError {
  if (error instanceof StopError) return error
  const failure = failureOf(error)
  if (failure.code === 'LEVEL_LOCKED') {
    return new WrongDirectoryError(
      `${location}: another process is using this directory. ` +
        'Stop that node first, or give this one its own directory.',
      { cause: error },
    )
  }
  const context = `${location} cannot be opened`
  if (isNew || isDiskFull(failure)) return writeFailure(error, context)
  return readFailure(error, context)
}

const DAMAGE_ADVICE =
  '. The node will not serve damaged data. Run `balsa recover --data DIR` for a diagnosis and repair options; ' +
  'keep the directory for inspection until then.'

/** The descriptions of the errors from `damaged`. A property would become part of the public class. */
const FINDINGS = new WeakMap<DamagedDataError, string>()

/** Creates a DamagedDataError that describes the damage and what to do about it. */
export function damaged(description: string, cause?: unknown): DamagedDataError {
  const error = new DamagedDataError(`${description}${DAMAGE_ADVICE}`, { cause })
  FINDINGS.set(error, description)
  return error
}

/** Returns the description in an error from `damaged`, for damage that does not stop the node. */
export function findingOf(error: DamagedDataError): string {
  return FINDINGS.get(error) ?? error.message
}

/** Resolves to the error if that is damage. Rejects with any other, such as an I/O or permission error. */
export async function orDamage<T>(work: T | Promise<T>): Promise<T | DamagedDataError> {
  try {
    return await work
  } catch (error) {
    if (error instanceof DamagedDataError) return error
    throw error
  }
}

function isDiskFull(failure: Failure): boolean {
  return (
    failure.code === 'ENOSPC' ||
    failure.code === 'EDQUOT' ||
    /no space left|quota exceeded/i.test(failure.message)
  )
}

function isCorruption(failure: Failure): boolean {
  if (failure.code === 'LEVEL_CORRUPTION') return true
  return /no such file|does not exist/i.test(failure.message)
}

function failureOf(error: unknown): Failure {
  if (!(error instanceof Error)) return { code: '', message: String(error) }
  // abstract-level only reports "Database failed to open". LevelDB's own message is in the cause.
  if (error.cause instanceof Error) return failureOf(error.cause)
  const code: unknown = 'code' in error ? error.code : undefined
  return { code: typeof code === 'string' ? code : '', message: error.message }
}
