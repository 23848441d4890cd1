import { runTestFiles, WHOLE_FILE } from '../../scripts/lib/test-file.ts'
import type { Catcher } from './mutant.ts'
import { StartupError, runSeeds } from './seeds.ts'

/** The invariant or test that caught a mutant. */
export interface Caught {
  readonly broke: string
  /** The number of seeds needed; undefined if an unseeded test caught it. */
  readonly seeds: number | undefined
}

export interface CatcherResult {
  /** Undefined if nothing failed. */
  readonly caught: Caught | undefined
  /** True if nothing failed, but some tests or seeds did not finish. That proves nothing either way. */
  readonly timedOut: boolean
}

/** The timeout for one test file. */
const TEST_FILE_MS = 60_000

/**
 * Runs a catcher on a tree. Throws StartupError if the tree fails before any test runs.
 *
 * @param timeoutMs the timeout for all seeds together; a test file gets at most `TEST_FILE_MS` of it
 */
export async function runCatcher(
  root: string,
  catcher: Catcher,
  signal: AbortSignal,
  timeoutMs: number,
): Promise<CatcherResult> {
  if (catcher.kind === 'tests')
    return runTests(root, catcher.files, signal, Math.min(timeoutMs, TEST_FILE_MS))
  const { seed, broke = '', timedOut = false } = await runSeeds(root, catcher, timeoutMs, signal)
  return { caught: seed === undefined ? undefined : { broke, seeds: seed }, timedOut }
}

/** Describes why a run did not pass. Returns undefined if it did. */
export function failureOf({ caught, timedOut }: CatcherResult): string | undefined {
  if (caught === undefined) return timedOut ? 'ran out of time' : undefined
  return caught.seeds === undefined ? caught.broke : `seed ${caught.seeds}: ${caught.broke}`
}

async function runTests(
  root: string,
  files: readonly string[],
  signal: AbortSignal,
  timeoutMs: number,
): Promise<CatcherResult> {
  const options = { timeoutMs, signal, stopAtFailure: true }
  const failed = (broke: string): CatcherResult => ({ caught: { broke, seeds: undefined }, timedOut: false })
  let anyTimedOut = false
  for (const file of files) {
    for await (const { passed, failures, output, timedOut } of runTestFiles(root, [file], options)) {
      const [failure] = failures.filter(({ name }) => name !== WHOLE_FILE)
      if (failure !== undefined) {
        return failed(files.length > 1 ? `${file}: ${failure.name}` : failure.name)
      }
      anyTimedOut ||= timedOut
      const [whole] = failures
      // It failed outside its tests, either on its own or by timing out. A timeout proves nothing.
      if (whole === undefined || timedOut) continue
      if (passed === 0) throw new StartupError(`${whole.error}\n${output}`.slice(-2000))
      return failed(whole.error)
    }
  }
  return { caught: undefined, timedOut: anyTimedOut }
}
