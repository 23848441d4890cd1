import { DamagedDataError, DiskError, DiskFullError, StopError, WrongDirectoryError } from '../errors.ts'

/** The code and message of an error from the operating system or LevelDB, unwrapped if abstract-level wrapped it. */
interface Failure {
  readonly code: string
  readonly message: string
}

/**
 * Turns a failed write into the error that stops the node: DiskFullError if no space is left, otherwise DiskError.
 * Nobody knows how much of the data was written.
 */
export function writeFailure(error: unknown, what: string): StopError {
  if (error instanceof StopError) return error
  const failure = failureOf(error)
  if (isFull(failure)) {
    return new DiskFullError(`${what}: no space left on device. Free up some space, then try again.`, {
      cause: error,
    })
  }
  return new DiskError(`${what}: ${failure.message}`, { cause: error })
}

/** Turns a failed read into DamagedDataError if LevelDB found its files broken or missing, otherwise into DiskError. */
export function readFailure(error: unknown, what: string): StopError {
  if (error instanceof StopError) return error
  const failure = failureOf(error)
  if (isDamage(failure)) return damaged(`${what}: ${failure.message}`, error)
  return new DiskError(`${what}: ${failure.message}`, { cause: error })
}

/**
 * Turns the failure to open a database into WrongDirectoryError if another process has it open, DamagedDataError if its
 * files are broken or missing, DiskFullError (LevelDB writes when it opens), or else DiskError.
 */
export function openFailure(error: unknown, location: string): StopError {
  if (error instanceof StopError) return error
  const failure = failureOf(error)
  if (failure.code === 'LEVEL_LOCKED') {
    return new WrongDirectoryError(
      `${location}: another process is using this directory. ` + 'Stop that node first, or give this one its own directory.',
      { cause: error },
    )
  }
  const what = `${location} cannot be opened`
  if (isFull(failure)) return writeFailure(error, what)
  return readFailure(error, what)
}

/** Makes a DamagedDataError that says what is damaged and where, and what to do about it. */
export function damaged(whatAndWhere: string, cause?: unknown): DamagedDataError {
  return new DamagedDataError(
    `${whatAndWhere}. The node will not serve damaged data. ` + 'Run `balsa recover --data DIR` for a diagnosis and repair options; ' + 'keep the directory for inspection until then.',
    { cause },
  )
}

function isFull(failure: Failure): boolean {
  return failure.code === 'ENOSPC' || failure.code === 'EDQUOT' || /no space left/i.test(failure.message)
}

function isDamage(failure: Failure): boolean {
  if (failure.code === 'LEVEL_CORRUPTION') return true
  return /no such file|does not exist/i.test(failure.message)
}

function failureOf(error: unknown): Failure {
  if (!(error instanceof Error)) return { code: '', message: String(error) }
  // abstract-level only says "Database failed to open". The cause has LevelDB's own message.
  if (error.cause instanceof Error) return failureOf(error.cause)
  const code: unknown = 'code' in error ? error.code : undefined
  return { code: typeof code === 'string' ? code : '', message: error.message }
}
