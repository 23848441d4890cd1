import { rm, writeFile } from 'node:fs/promises'
import { basename } from 'node:path'
import { type Command, InvalidArgumentError, Option } from 'commander'
import type { Writable } from 'node:stream'
import type { ChaosResult } from '../../../tools/chaos/result.ts'
import type { Scenario } from '../../../tools/chaos/scenario.ts'
import type { Step } from '../../../tools/chaos/steps.ts'
import { type ChaosTarget, FAULT_KINDS, type FaultKind } from '../../../tools/chaos/target.ts'
import { dialTls, type TlsOptions } from '../../../client/access/credentials.ts'
import { ClusterCertificates } from '../../cluster/certificates.ts'
import { writeRaw, write, type CliContext, type Invocation } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { globalOptions, type GlobalOptions } from '../../global-options.ts'
import { integerParser } from '../../input/option-values.ts'
import { stopSignal } from '../../signals.ts'
import { createColors, type Colors } from '../../output/terminal.ts'
import { readText } from '../../input/text-input.ts'
import type { ChaosEvent, Snapshot } from '../../../tools/chaos/run.ts'
import { reasonOf } from '../../../common/system-errors.ts'

interface ChaosFlags {
  readonly dir: string
  readonly compose?: readonly string[]
  readonly project?: string
  readonly faults?: readonly FaultKind[]
  readonly minutes: number
  readonly seed?: number
  readonly scenario?: string
  readonly clients: number
  readonly fast?: true
  readonly report?: string
  readonly history?: string
}

const MAX_SEED = 2 ** 32 - 1
const MIN_MINUTES = 0.05
const MAX_MINUTES = 24 * 60

const SCENARIO_HELP = `
Example scenario:
  { "name": "Kill the leader", "about": "Another node takes over.", "nodes": 3, "steps": [
    { "do": "kill", "node": "leader", "as": "old" },
    { "expect": "leader", "not": "old", "within": "5s" },
    { "do": "start", "node": "old" },
    { "expect": "agreement", "within": "10s" } ] }`

/** `balsa chaos`: injects faults into a test cluster and checks its behavior. Exits with 1 on a violation. */
export function addChaos(program: Command, invocation: Invocation): void {
  const command = program
    .command('chaos')
    .description(
      'inject faults into a test cluster and check its guarantees under load; exits with 1 on a violation',
    )
    .option('--dir <dir>', 'directory of a cluster started with `balsa cluster start --relay`', '.balsa')
    .addOption(
      new Option(
        '--compose <file...>',
        'Compose files of a running project to use instead of --dir',
      ).conflicts('dir'),
    )
    .option('--project <name>', 'Compose project name, if it differs from the one in the files')
    .addOption(
      new Option(
        '--faults <a,b,…>',
        `faults to inject: ${FAULT_KINDS.join(', ')} (default: all that the cluster supports)`,
      ).argParser(parseKinds),
    )
    .addOption(new Option('--minutes <m>', 'length of the run in minutes').default(1).argParser(parseMinutes))
    .addOption(
      new Option(
        '--seed <n>',
        'seed for the fault schedule and the workload (default: random, printed with the result)',
      ).argParser(integerParser(0, MAX_SEED)),
    )
    .addOption(
      new Option('--scenario <file>', 'run the steps in this JSON file instead of random ones').conflicts([
        'faults',
        'minutes',
      ]),
    )
    .addOption(
      new Option('--clients <n>', 'number of concurrent clients').default(4).argParser(integerParser(1, 64)),
    )
    .option('--fast', 'use fast writes for most puts; requires --write-mode nilext on all nodes')
    .option('--report <file>', 'write an HTML report with the timeline and the result')
    .option('--history <file>', 'write all client operations in the format that `balsa check` reads')
  command.addHelpText('after', SCENARIO_HELP)
  command.action(async (flags: ChaosFlags) => {
    const { json, login, tls = tlsOf(flags) } = globalOptions(command, invocation.context.env)
    invocation.exitCode = await chaos(flags, { json, login, tls }, invocation.context)
  })
}

/** Loaded lazily, so that other commands start quickly. */
const loadChaos = () => import('../../../tools/chaos/index.ts')

/** A local cluster keeps its client certificate in its own directory. */
function tlsOf({ dir, compose }: ChaosFlags): TlsOptions | undefined {
  return compose === undefined ? ClusterCertificates.of(dir)?.client : undefined
}

async function chaos(
  flags: ChaosFlags,
  { json, login, tls }: Pick<GlobalOptions, 'json' | 'login' | 'tls'>,
  context: CliContext,
): Promise<number> {
  const { ChaosRun, FaultsError, parseScenario, renderChaosReport } = await loadChaos()
  await using files = await OutputFiles.create([flags.report, flags.history])
  try {
    const { scenario: path } = flags
    const scenario = path === undefined ? undefined : await readScenario(path, parseScenario, context)
    await using target = await openTarget(flags, tls)
    const seed = flags.seed ?? Math.floor(Math.random() * MAX_SEED)
    const schedule = await scheduleOf(scenario, flags, seed, target)
    using stop = stopSignal(context.signals)
    const controller = new AbortController()
    void stop.received.then(() => controller.abort())
    const paint = createColors({ stdout: context.stderr, env: context.env })
    using view = new LiveView(context.stderr, paint, () => run.snapshot())
    const run = new ChaosRun({
      ...schedule,
      target,
      seed,
      tls,
      login,
      clients: flags.clients,
      fast: flags.fast ?? false,
      signal: controller.signal,
      onEvent: (event) => view.event(event),
    })
    const { result, historyText, check } = await run.run()
    view[Symbol.dispose]()
    await files.write(flags.history, () => historyText)
    await files.write(flags.report, () => renderChaosReport(result, { check }))
    if (json) await write(context.stdout, `${JSON.stringify(result)}\n`)
    else
      await writeRaw(context.stdout, formatResult(result, createColors(context), repeatHint(flags, result)))
    return result.verdict === 'ok' ? ExitCode.Ok : ExitCode.NotFound
  } catch (error) {
    if (error instanceof FaultsError) throw new UsageError(error.message)
    throw error
  }
}

/** Opens the target cluster. Each kind of target has its own flag. */
async function openTarget(
  { dir, compose: files, project }: ChaosFlags,
  tls: TlsOptions | undefined,
): Promise<ChaosTarget> {
  const { LocalTarget, openComposeTarget } = await loadChaos()
  if (files !== undefined) return openComposeTarget({ files, ...(project === undefined ? {} : { project }) })
  if (project !== undefined) throw new UsageError("--project requires --compose with the project's files")
  const { grpcConnector } = await import('../../../client/network/grpc-connector.ts')
  const connector = grpcConnector(tls && dialTls(tls))
  return LocalTarget.open(dir, (...args) => connector.status(...args))
}

async function scheduleOf(
  scenario: Scenario | undefined,
  { faults, minutes, compose }: ChaosFlags,
  seed: number,
  { nodes, supports }: ChaosTarget,
): Promise<{ name: string; steps: readonly Step[]; strict: boolean }> {
  if (scenario !== undefined) {
    if (nodes.length < scenario.nodes) {
      throw new UsageError(
        `"${scenario.name}" needs ${scenario.nodes} nodes; the cluster has ${nodes.length}`,
      )
    }
    return { name: scenario.name, steps: scenario.steps, strict: true }
  }
  const kinds = faults ?? [...supports]
  const unsupported = kinds.find((kind) => !supports.has(kind))
  if (unsupported !== undefined) {
    const hint =
      supports.has('cut') || compose !== undefined
        ? ''
        : '. To use cut and slow, start the cluster with `balsa cluster start --relay`'
    throw new UsageError(
      `this cluster does not support "${unsupported}", only ${[...supports].join(', ')}${hint}`,
    )
  }
  const { randomSchedule } = await loadChaos()
  const steps = randomSchedule({ seed, nodes, kinds, durationMs: minutes * 60_000 })
  return { name: `random faults: ${kinds.join(', ')}`, steps, strict: false }
}

/** The flags that reproduce a random schedule. Empty for a scenario file. */
function repeatHint({ scenario, faults, minutes, fast }: ChaosFlags, { seed }: ChaosResult): string {
  if (scenario !== undefined) return ''
  const kinds = faults === undefined ? '' : ` --faults ${faults.join(',')}`
  return `To repeat this schedule: --seed ${seed} --minutes ${minutes}${kinds}${fast ? ' --fast' : ''}`
}

async function readScenario(
  path: string,
  parse: (text: string) => Scenario,
  context: CliContext,
): Promise<Scenario> {
  const text = await readText(path, context)
  try {
    return parse(text)
  } catch (error) {
    throw new UsageError(`${basename(path)}: ${reasonOf(error)}`)
  }
}

function parseKinds(text: string): FaultKind[] {
  const kinds = [...new Set(text.split(',').map((part) => part.trim()))]
  const unsupported = kinds.find((kind) => !FAULT_KINDS.some((known) => known === kind))
  if (unsupported !== undefined)
    throw new InvalidArgumentError(
      `Unknown fault "${unsupported}". Valid faults are ${FAULT_KINDS.join(', ')}.`,
    )
  return kinds as FaultKind[]
}

function parseMinutes(text: string): number {
  const minutes = /^\d+(\.\d+)?$/.test(text) ? Number(text) : Number.NaN
  if (minutes >= MIN_MINUTES && minutes <= MAX_MINUTES) return minutes
  throw new InvalidArgumentError(`Expected a number from ${MIN_MINUTES} to ${MAX_MINUTES}.`)
}

/**
 * Refresh intervals in milliseconds: FRAME_MS for the status panel on a terminal, LINE_MS for status lines elsewhere.
 */
const FRAME_MS = 250
const LINE_MS = 5000

/** Displays a running test: a status panel below the events on a terminal, otherwise a periodic status line. */
class LiveView implements Disposable {
  readonly #stream: Writable & { readonly isTTY?: boolean }
  readonly #paint: Colors
  readonly #snapshot: () => Snapshot
  readonly #timer: NodeJS.Timeout
  /** Number of panel lines currently on the screen. */
  #drawnLines = 0

  constructor(stream: Writable & { readonly isTTY?: boolean }, paint: Colors, getSnapshot: () => Snapshot) {
    this.#stream = stream
    this.#paint = paint
    this.#snapshot = getSnapshot
    const isTerminal = stream.isTTY === true
    this.#timer = setInterval(() => this.#tick(), isTerminal ? FRAME_MS : LINE_MS)
  }

  event(event: ChaosEvent): void {
    this.#replacePanel(`${formatEvent(event, this.#paint)}\n`)
  }

  [Symbol.dispose](): void {
    clearInterval(this.#timer)
    this.#replacePanel('')
  }

  #tick(): void {
    if (this.#stream.isTTY !== true) {
      void write(this.#stream, `${formatLine(this.#snapshot())}\n`)
      return
    }
    const panel = formatPanel(this.#snapshot(), this.#paint)
    this.#replacePanel('')
    void writeRaw(this.#stream, `${panel.join('\n')}\n`)
    this.#drawnLines = panel.length
  }

  /** Erases the panel and writes the text in its place. The next panel is drawn below it. */
  #replacePanel(text: string): void {
    const clear = this.#drawnLines > 0 ? `\u001b[${this.#drawnLines}A\u001b[0J` : ''
    this.#drawnLines = 0
    if (clear !== '' || text !== '') void writeRaw(this.#stream, clear + text)
  }
}

function formatEvent({ atMs, kind, text }: ChaosEvent, paint: Colors): string {
  const label = {
    step: paint.strong(text),
    skipped: `skipped: ${paint.plain(text)}`,
    met: paint.good(`✔ ${text}`),
    'not-met': paint.bad(`✖ ${text}`),
    phase: `— ${paint.plain(text)}`,
  }[kind]
  return `${formatTime(atMs)}  ${label}`
}

/** Formats the state of the run as one line. */
function formatLine({ atMs, nodes, operations, perSecond, faults }: Snapshot): string {
  const roles = nodes.map(({ id, role, term }) => `${id} ${role}${term > 0 ? ` (${term})` : ''}`).join(', ')
  const activeFaults = faults.length > 0 ? faults.join('; ') : 'no faults'
  return `${formatTime(atMs)}  ${perSecond}/s, ${operations.ok} ok, ${operations.failed} failed, ${operations.unknown} unknown; ${roles}; ${activeFaults}`
}

/** Formats the state of the run as a panel for a terminal. */
function formatPanel(snapshot: Snapshot, paint: Colors): string[] {
  const { atMs, nodes, leader, operations, perSecond, faults } = snapshot
  const rows = nodes.map(({ id, role, term }) => {
    const label = `${role.padEnd(12)} ${term > 0 ? `term ${term}` : ''}`
    const styled = id === leader ? paint.good(label) : role === 'follower' ? label : paint.bad(label)
    return `  ${id === leader ? paint.good('*') : ' '} ${paint.plain(id).padEnd(6)} ${styled}`
  })
  const { ok, failed, unknown } = operations
  return [
    '',
    ...rows,
    `  ${formatTime(atMs).trim()}  ${paint.strong(`${perSecond}/s`)}   ${ok} ok, ${failed} failed, ${unknown} unknown`,
    `  ${faults.length > 0 ? paint.bad(faults.join('; ')) : 'no faults'}`,
  ]
}

function formatTime(milliseconds: number): string {
  const minutes = Math.floor(milliseconds / 60_000)
  const seconds = ((milliseconds % 60_000) / 1000).toFixed(1).padStart(4, '0')
  return `${minutes}:${seconds}`.padStart(7)
}

/**
 * Files that are written at the end of a long run. They are created at the start, so that an unwritable path is
 * reported before the run rather than after it. Files that are never written are removed.
 */
class OutputFiles implements AsyncDisposable {
  readonly #created = new Set<string>()

  private constructor() {}

  /** @throws UsageError if one of the files cannot be written */
  static async create(paths: readonly (string | undefined)[]): Promise<OutputFiles> {
    const files = new OutputFiles()
    try {
      for (const path of paths) if (path !== undefined) await files.#createFile(path)
    } catch (error) {
      await files[Symbol.asyncDispose]()
      throw error
    }
    return files
  }

  /** Writes the content to the file. Does nothing if `path` is undefined. */
  async write(path: string | undefined, content: () => string): Promise<void> {
    if (path === undefined) return
    await writeFile(path, content())
    this.#created.delete(path)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#created].map((path) => rm(path, { force: true })))
  }

  /** Creates the file. An existing file keeps its content until `write`. */
  async #createFile(path: string): Promise<void> {
    try {
      await writeFile(path, '', { flag: 'wx' })
      this.#created.add(path)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EEXIST') await checkWritable(path)
      else throw new UsageError(`${path}: ${reasonOf(error)}`)
    }
  }
}

async function checkWritable(path: string): Promise<void> {
  try {
    await writeFile(path, '', { flag: 'a' })
  } catch (error) {
    throw new UsageError(`${path}: ${reasonOf(error)}`)
  }
}

/** Maximum number of gaps to list, longest first. */
const MAX_GAPS = 5

/** Formats the result of a run. The last line is the verdict. */
function formatResult(result: ChaosResult, paint: Colors, repeatHint: string): string {
  const { operations, unique, checked, faults, expectations, problems, terms, skipped } = result
  const errors = Object.entries(operations.errors).map(([code, count]) => `${code} ${count}`)
  const byKind = [...new Set(faults.map(({ kind }) => kind))].map(
    (kind) => `${kind} ${faults.filter((fault) => fault.kind === kind).length}`,
  )
  const longest = [...result.gaps].sort((a, b) => b.toMs - b.fromMs - (a.toMs - a.fromMs)).slice(0, MAX_GAPS)
  const met = expectations.filter(({ wrong }) => wrong === undefined).length
  const lines = [
    `${paint.plain(result.name)}: ${seconds(result.durationMs)}, seed ${result.seed}`,
    `  faults      ${byKind.join(', ') || 'none'}${skipped > 0 ? ` (${skipped} steps skipped)` : ''}`,
    `  operations  ${operations.ok} ok, ${operations.failed} failed, ${operations.unknown} unknown` +
      (errors.length > 0 ? ` (${errors.join(', ')})` : ''),
    `  outages     ${longest.map(({ fromMs, toMs }) => `${seconds(toMs - fromMs)} at ${seconds(fromMs)}`).join(', ') || 'none significant'}`,
    `  history     ${checked.verdict}: ${checked.operations} operations on ${checked.keys} keys`,
    `  unique      ${unique.acknowledged} acknowledged, ${unique.unknown} unknown, ${unique.failed} failed`,
    `  leaders     known for ${terms} terms, ${result.loggedTerms} of them from the logs`,
    ...(expectations.length > 0 ? [`  expected    ${met} of ${expectations.length} met`] : []),
    ...(repeatHint === '' ? [] : [`  ${repeatHint}`]),
    ...problems
      .flatMap(({ kind, text }) => `PROBLEM (${kind}): ${text}`.split('\n'))
      .map((line) => paint.bad(line)),
    result.verdict === 'ok'
      ? paint.good('ok: all guarantees held')
      : paint.bad(`violation: ${problems.length} problem${problems.length === 1 ? '' : 's'}`),
  ]
  return `${lines.join('\n')}\n`
}

function seconds(milliseconds: number): string {
  return `${(milliseconds / 1000).toFixed(1)} s`
}
