import { runTestFiles, WHOLE_FILE } from '../../scripts/lib/test-file.mjs'
import type { Catcher } from './mutant.ts'
import { StartupError, runSeeds } from './seeds.ts'

/** The invariant or test that caught a mutant. */
export interface Caught {
  readonly broke: string
  /** The number of seeds needed; undefined if an unseeded test caught it. */
  readonly seeds: number | undefined
}

/** The timeout for one test file. */
const TEST_FILE_MS = 60_000

/**
 * Runs a catcher on a tree. Returns undefined if it caught nothing. Throws StartupError if the tree fails before any
 * test runs.
 *
 * @param timeoutMs the timeout for all seeds together
 */
export async function runCatcher(
  root: string,
  catcher: Catcher,
  signal: AbortSignal,
  timeoutMs: number,
): Promise<Caught | undefined> {
  if (catcher.kind === 'tests') return runTests(root, catcher.files, signal)
  const { seed, broke } = await runSeeds(root, catcher, timeoutMs, signal)
  return seed === undefined ? undefined : { broke: broke ?? '', seeds: seed }
}

async function runTests(
  root: string,
  files: readonly string[],
  signal: AbortSignal,
): Promise<Caught | undefined> {
  const options = { timeoutMs: TEST_FILE_MS, signal, stopAtFailure: true }
  for (const file of files) {
    for await (const { passed, failures, output, timedOut } of runTestFiles(root, [file], options)) {
      const [failure] = failures.filter(({ name }) => name !== WHOLE_FILE)
      if (failure !== undefined) {
        return { broke: files.length > 1 ? `${file}: ${failure.name}` : failure.name, seeds: undefined }
      }
      const [whole] = failures
      // It failed outside its tests, either on its own or by timing out. A timeout proves nothing.
      if (whole === undefined || timedOut) continue
      if (passed === 0) throw new StartupError(`${whole.error}\n${output}`.slice(-2000))
      return { broke: whole.error, seeds: undefined }
    }
  }
  return undefined
}
