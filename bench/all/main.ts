import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, statfsSync } from 'node:fs'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { availableParallelism, cpus, tmpdir, totalmem } from 'node:os'
import { join, resolve } from 'node:path'
import { Command } from 'commander'
import { provide } from '../../scripts/checks/needs.mjs'
import { canDropPackets } from '../clusters/packet-loss.ts'
import { checkPrerequisites, PROGRAMS } from '../etcd/preconditions.ts'
import { listOf, oneOf } from '../option-parsers.ts'
import { formatted, missingBlocks, type Origin, PAGES, readPages, withSection, writePages } from './page.ts'
import { Programs, ROOT } from './programs.ts'
import { type Measurement, type Section, SECTIONS } from './sections.ts'

const OUTPUT_DIR = '.cache/bench'

/** Git pathspecs for everything but the documentation. */
const CODE = ['.', ':!docs', ':!*.md']

/** Room for the logs and data of any section, in addition to a large store. */
const SPARE_DISK_BYTES = 3e9

/** A section is considered stuck after this multiple of its expected duration. */
const TIMEOUT_FACTOR = 5

const NAMES = SECTIONS.map(({ name }) => name)

interface Options {
  readonly only?: readonly string[]
  readonly dir: string
  readonly quick: boolean
}

const program = new Command('npm run bench -- all')
  .description(
    `Measure every figure of ${PAGES.join(' and ')}, and rewrite their tables. This takes about ` +
      `${Math.round(secondsOf(SECTIONS) / 60)} minutes, and requires an idle Linux machine. It installs the tools that it lacks; see bench/README.md.`,
  )
  .option('--only <list>', `sections to measure, of ${NAMES.join(', ')}`, listOf(oneOf(NAMES)))
  .option('--dir <dir>', 'directory for temporary data; must be on disk', fromCaller, tmpdir())
  .option('--quick', 'try it out with tiny sizes, and print the tables instead of saving them', false)
  .addHelpText('after', `\nThe benchmarks' own results are kept in ${OUTPUT_DIR}.`)
  .action(main)

await program.parseAsync()

async function main(options: Options): Promise<void> {
  const sections = SECTIONS.filter(({ name }) => options.only?.includes(name) ?? true)
  const problems = await problemsOf(sections, options)
  if (problems.length === 0) problems.push(...provideTools(sections))
  if (problems.length > 0) program.error(problems.join('\n\n'))
  // Unlike HEAD, this stays the same when the page is committed between two runs.
  const origin = { commit: git('log', '-1', '--format=%H', '--', ...CODE).slice(0, 8), node: process.version }
  const interruption = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'])
    process.on(signal, () => interruption.abort(new Error('interrupted')))

  const unfinished = new Set(sections.map(({ name }) => name))
  for (const [i, section] of sections.entries()) {
    if (interruption.signal.aborted) break
    const left = options.quick ? '' : `, about ${clock(secondsOf(sections.slice(i)))} left`
    log(`${section.name}: section ${i + 1} of ${sections.length}${left}`)
    try {
      const measured = await measure(section, options, interruption.signal)
      await save(section.name, measured, origin, options)
      if (measured.failedRows?.length)
        throw new Error(`the table shows that Balsa failed in ${measured.failedRows.join(', ')}`)
      unfinished.delete(section.name)
      log(`${section.name}: ${options.quick ? 'done' : 'saved'}`)
    } catch (error) {
      log(`${section.name}: FAILED: ${error instanceof Error ? error.message : String(error)}`)
    }
  }
  if (unfinished.size === 0) return
  log(`To repeat the unfinished sections, run the same command with --only ${[...unfinished].join()}`)
  process.exitCode = 1
}

/** Returns every reason not to start. */
async function problemsOf(sections: readonly Section[], { dir, quick }: Options): Promise<string[]> {
  if (process.platform !== 'linux') return ['These benchmarks require Linux.']
  if (!existsSync(dir)) return [`${dir} does not exist. Create it, or choose another --dir.`]
  const problems = [await checkPrerequisites(dir, [])]

  const needed = SPARE_DISK_BYTES + (quick ? 0 : Math.max(...sections.map(({ diskBytes = 0 }) => diskBytes)))
  const { bavail, bsize } = statfsSync(dir)
  if (bavail * bsize < needed) {
    const gb = (bytes: number): string => `${(bytes / 1e9).toFixed(1)} GB`
    problems.push(
      `This run needs ${gb(needed)}, but ${dir} has ${gb(bavail * bsize)} free. Use another --dir.`,
    )
  }

  const changes = quick ? '' : git('status', '--porcelain', '--untracked-files=normal', '--', ...CODE)
  if (changes !== '')
    problems.push(`The page names the commit that it measures. Commit these changes first:\n${changes}`)
  for (const name of missingBlocks(await readPages(ROOT), NAMES))
    problems.push(`${PAGES.join(' or ')} needs the markers <!--${name}--> and <!--/${name}-->.`)
  return problems.filter((problem) => problem !== undefined)
}

/** Installs the sections' tools before anything is measured, and describes what is still missing. */
function provideTools(sections: readonly Section[]): string[] {
  const tools = [...new Set(sections.flatMap(({ needs = [] }) => needs))]
  Object.assign(process.env, provide(tools, process.env))
  const problems = tools
    .filter((tool) => spawnSync(tool === 'etcd' ? PROGRAMS.etcd.file : tool, ['--version']).error)
    .map((tool) => `Put ${tool} on the PATH, or choose other sections with --only.`)
  if (sections.some(({ dropsPackets }) => dropsPackets) && !canDropPackets())
    problems.push('Packet loss requires ip, iptables and permission to run `unshare --map-root-user --net`.')
  return problems
}

async function measure(section: Section, options: Options, signal: AbortSignal): Promise<Measurement> {
  const { quick } = options
  const outputFile = join(ROOT, OUTPUT_DIR, `${section.name}${quick ? '-quick' : ''}.jsonl`)
  await mkdir(join(ROOT, OUTPUT_DIR), { recursive: true })
  await writeFile(outputFile, '')
  const dir = await mkdtemp(join(options.dir, 'balsa-all-'))
  try {
    await using programs = new Programs(dir, outputFile, (text) => log(`  ${text}`))
    signal.throwIfAborted()
    return await new Promise((resolve, reject) => {
      const seconds = TIMEOUT_FACTOR * section.seconds
      setTimeout(() => reject(new Error(`timed out after ${seconds} s`)), seconds * 1000).unref()
      signal.addEventListener('abort', () => reject(signal.reason))
      section.measure({ programs, quick }).then(resolve, reject)
    })
  } finally {
    // Nodes that are still exiting may create files. That must not cost a finished measurement.
    await rm(dir, { recursive: true, force: true, maxRetries: 5 }).catch(() => log(`could not remove ${dir}`))
  }
}

async function save(name: string, measured: Measurement, origin: Origin, { quick }: Options): Promise<void> {
  const { chart, extra, markdown } = measured
  // Read the pages each time, because their prose may be edited during the run.
  let pages = await readPages(ROOT)
  for (const block of [{ name, markdown }, ...(extra ? [extra] : [])]) {
    console.log(`\n${await formatted(block.markdown, 'table.md')}`)
    pages = withSection(pages, block, origin, hardware())
  }
  if (quick) return
  await writePages(ROOT, pages)
  if (chart !== undefined) await writeFile(join(ROOT, 'docs', `${name}.svg`), chart)
}

function hardware(): string {
  const model =
    cpus()[0]
      ?.model.replace(/\((R|TM)\)/g, '')
      .replace(/\s+/g, ' ') ?? 'unknown'
  return `${availableParallelism()} cores (${model}) and ${Math.round(totalmem() / 2 ** 30)} GiB of memory`
}

/** npm runs scripts in the package's directory, and INIT_CWD is where the user typed the command. */
function fromCaller(path: string): string {
  return resolve(process.env.INIT_CWD ?? '.', path)
}

function git(...args: string[]): string {
  return execFileSync('git', ['--no-optional-locks', ...args], { cwd: ROOT, encoding: 'utf8' }).trimEnd()
}

function secondsOf(sections: readonly Section[]): number {
  return sections.reduce((sum, { seconds }) => sum + seconds, 0)
}

function clock(seconds: number): string {
  return `${Math.floor(seconds / 60)}:${String(Math.floor(seconds % 60)).padStart(2, '0')}`
}

function log(text: string): void {
  console.error(`[${clock(process.uptime())}] ${text}`)
}
