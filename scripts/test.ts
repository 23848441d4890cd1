import { createHash } from 'node:crypto'
import { existsSync, readdirSync } from 'node:fs'
import { availableParallelism } from 'node:os'
import { join, relative } from 'node:path'
import { convertProcessSignalToExitCode, parseArgs } from 'node:util'
import { isInSuite, isSelected, SLOW_SUFFIX, SUITES } from './lib/suites.mjs'
import { type FileResult, runTestFiles } from './lib/test-file.ts'

/** Tests that start CPU-heavy processes. At most one runs per two CPUs. */
const HEAVY = ['test/cluster/', 'test/chaos/local', 'test/docker/', 'test/campaigns/maelstrom/workbench']

const TIMEOUT_S = 120

/** The number of files that share a process. Each process takes about two seconds to load the source. */
const BATCH_FILES = { min: 6, max: 36 }

const USAGE = `Usage: npm test -- [options] [PATH...]

Runs the test files whose path contains a PATH, such as test/raft or election.

Options:
  --slow             run the *${SLOW_SUFFIX} files instead, which otherwise run only when named
  --except PATHS     leave out the files whose path contains one of these, separated by commas
  --grep PATTERN     run only tests whose name matches this regular expression
  --timeout SECONDS  time limit per file (default: ${TIMEOUT_S})
  --shuffle SEED     run the files in another order, which the seed determines
  --grpc-js          run the client library on grpc-js, in the tests' own processes
  --list             print the files instead of running them

These directories run only when named:
  ${SUITES.join(' ')}`

/**
 * Runs the test files, prints the results and sets the exit code. The last line is `N passed, N failed, N skipped`.
 * Running no tests counts as a failure.
 *
 * @param root the directory that contains `test/`
 */
export async function main(root: string, argv: string[]): Promise<void> {
  const options = parse(argv)
  if (options === undefined) return
  const selected = testFiles(root).filter((file) => isSelected(file, options))
  const files = options.shuffle === undefined ? selected : shuffled(selected, options.shuffle)
  if (options.list) return console.log(files.join('\n'))

  const abort = new AbortController()
  let receivedSignal: NodeJS.Signals | undefined
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as NodeJS.Signals[]) {
    process.on(signal, () => {
      receivedSignal = signal
      abort.abort()
    })
  }
  const startedAt = performance.now()
  const results = await runAll(root, files, { ...options, signal: abort.signal })
  if (receivedSignal !== undefined) {
    console.log(`interrupted by ${receivedSignal}`)
    process.exitCode = convertProcessSignalToExitCode(receivedSignal)
    return
  }
  summarize(results, performance.now() - startedAt)
}

interface Options {
  paths: string[]
  except: string[]
  grep: string | undefined
  /** The seed. */
  shuffle: string | undefined
  timeoutMs: number
  slow: boolean
  grpcJs: boolean
  list: boolean
}

/** @returns `undefined` after printing the help or a usage error */
function parse(argv: string[]): Options | undefined {
  try {
    const { values, positionals } = parseArgs({
      args: argv,
      allowPositionals: true,
      options: {
        except: { type: 'string', default: '' },
        grep: { type: 'string' },
        shuffle: { type: 'string' },
        timeout: { type: 'string', default: String(TIMEOUT_S) },
        slow: { type: 'boolean', default: false },
        'grpc-js': { type: 'boolean', default: false },
        list: { type: 'boolean', default: false },
        help: { type: 'boolean', default: false },
      },
    })
    const seconds = Number(values.timeout)
    if (!(seconds > 0)) throw new TypeError(`--timeout must be a number of seconds, got ${values.timeout}`)
    if (values.help) return void console.log(USAGE)
    return {
      paths: positionals,
      except: values.except.split(',').filter(Boolean),
      grep: values.grep,
      shuffle: values.shuffle,
      timeoutMs: seconds * 1000,
      slow: values.slow,
      grpcJs: values['grpc-js'],
      list: values.list,
    }
  } catch (error) {
    console.error(`${error instanceof Error ? error.message : String(error)}\n${USAGE}`)
    process.exitCode = 2
    return undefined
  }
}

/** @returns sorted paths relative to `root`, with forward slashes */
function testFiles(root: string): string[] {
  const dirs = ['test', 'examples'].map((name) => join(root, name)).filter((dir) => existsSync(dir))
  const paths = dirs.flatMap((dir) =>
    readdirSync(dir, { recursive: true, encoding: 'utf8' }).map((name) => join(dir, name)),
  )
  const tests = paths.filter((path) => /\.test\.(ts|mjs)$/.test(path))
  return tests.map((path) => relative(root, path).replaceAll('\\', '/')).sort()
}

/** Any two files keep their order for a seed, whichever others are selected, so a failure can be narrowed down. */
function shuffled(files: string[], seed: string): string[] {
  const rank = (file: string) => createHash('sha256').update(`${seed} ${file}`).digest()
  return [...files].sort((a, b) => rank(a).compare(rank(b)))
}

function isHeavy(file: string): boolean {
  return HEAVY.some((dir) => file.startsWith(dir))
}

/** Groups the files that share a process. Batches get smaller toward the end, so that all workers finish together. */
function batchesOf(files: string[], workers: number): string[][] {
  const isAlone = (file: string) => file.endsWith(SLOW_SUFFIX) || isInSuite(file)
  const batches = files.filter(isAlone).map((file) => [file])
  for (const rest = files.filter((file) => !isAlone(file)); rest.length > 0;) {
    const size = Math.min(Math.max(Math.ceil(rest.length / (2 * workers)), BATCH_FILES.min), BATCH_FILES.max)
    batches.push(rest.splice(0, size))
  }
  return batches
}

/** Runs the files, in at most one process per CPU at a time. Heavy ones go first, because they take longest. */
async function runAll(
  root: string,
  files: string[],
  options: Options & { signal: AbortSignal },
): Promise<Map<string, FileResult>> {
  const results: Map<string, FileResult> = new Map()
  const workers = Math.min(Math.max(2, availableParallelism()), 8)
  const heavyWorkers = Math.floor(workers / 2)
  const heavy = files.filter(isHeavy).map((file) => [file])
  const others = files.filter((file) => !isHeavy(file))
  // A pattern would also match the suite that a batch puts around each file.
  const light = options.grep === undefined ? batchesOf(others, workers) : others.map((file) => [file])
  const work = async (takesHeavy: boolean) => {
    let batch: string[] | undefined
    while (!options.signal.aborted) {
      if (!batch?.length) batch = (takesHeavy ? heavy.shift() : undefined) ?? light.shift()
      if (batch === undefined) return
      for await (const result of runTestFiles(root, batch, { ...options, offline: !batch.some(isInSuite) })) {
        if (options.signal.aborted) return
        results.set(result.file, result)
        console.log(reportOf(result))
      }
      batch = batch.filter((file) => !results.has(file))
    }
  }
  await Promise.all(Array.from({ length: workers }, (_, worker) => work(worker < heavyWorkers)))
  return results
}

/** A summary line for a file, and the details of its failures. */
function reportOf(result: FileResult): string {
  const failed = result.failures.length
  const counts = [`${result.passed} passed`]
  if (failed > 0) counts.push(`${failed} failed`)
  if (result.skipped > 0) counts.push(`${result.skipped} skipped`)
  const lines = [
    `${failed > 0 ? '✖' : '✔'} ${result.file}  ${counts.join(', ')}  (${(result.elapsedMs / 1000).toFixed(1)} s)`,
    ...result.skips.map((skip) => `    skipped: ${skip}`),
    ...result.failures.map(({ name, error }) => `\n  ✖ ${name}\n${indent(error)}\n`),
  ]
  if (failed > 0 && result.output.trim() !== '') lines.push(`  output:\n${indent(result.output.trimEnd())}\n`)
  if (failed > 0 && result.earlier.length > 0)
    lines.push(`  earlier files in the same process: ${result.earlier.join(' ')}\n`)
  return lines.join('\n')
}

function indent(text: string): string {
  return text.replaceAll(/^(?=.)/gm, '    ')
}

function summarize(results: Map<string, FileResult>, elapsedMs: number): void {
  const all = [...results.values()]
  const passed = all.reduce((sum, result) => sum + result.passed, 0)
  const failed = all.reduce((sum, result) => sum + result.failures.length, 0)
  const skipped = all.reduce((sum, result) => sum + result.skipped, 0)
  console.log(`\n${results.size} test files in ${(elapsedMs / 1000).toFixed(1)} s`)
  for (const [file, result] of results) {
    for (const { name, error } of result.failures) {
      // This line may be all that remains of a long log, so it has the whole message, without the stack.
      const message = error.replace(/\n\s+at .*/s, '').replaceAll(/\s+/g, ' ')
      console.log(`failed: ${file}: ${name}: ${message.trim().slice(0, 600)}`)
    }
  }
  if (passed + failed === 0) console.log('no test ran: check the path and pattern (npm test -- --list)')
  console.log(`${passed} passed, ${failed} failed, ${skipped} skipped`)
  process.exitCode = failed > 0 || passed === 0 ? 1 : 0
}
