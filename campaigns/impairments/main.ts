// Impairs one node for good, and measures how long each kind of client waits. See "Impaired nodes" in docs/testing.md.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { availableParallelism, tmpdir } from 'node:os'
import { join } from 'node:path'
import { Command } from 'commander'
import { type System, SYSTEMS } from '../../bench/failover/systems.ts'
import { selection, wholeNumber } from '../../bench/option-parsers.ts'
import { type Need, provide } from '../../scripts/checks/needs.mjs'
import { build, prepareWorkspace } from '../languages/examples.ts'
import { buildEtcdGo } from './clients/etcd-go.ts'
import { exampleOf } from './clients/examples.ts'
import { type Via, VIAS } from './entrances.ts'
import { type ImpairmentName, IMPAIRMENTS } from './impairments.ts'
import type { Assignment } from './row.ts'
import type { Role } from './scene.ts'
import {
  appliesTo,
  type Cell,
  type ClientName,
  CLIENTS,
  gridOf,
  hasPassed,
  isBalanced,
  labelOf,
  type Outcome,
  ROLES,
  type Row,
  tableOf,
  violationsOf,
  whyInapplicable,
} from './table.ts'

const ROW_TIMEOUT_MS = 240_000
const FIRST_PORT = 24_001
const PORTS_PER_LANE = 500
const MAX_PARALLEL = 12
/** When its node fails, the dozens of clients in a row need two CPUs. With fewer, nodes miss their heartbeats. */
const DEFAULT_PARALLEL = Math.min(4, Math.ceil(availableParallelism() / 2))

interface Options {
  readonly systems: readonly System[]
  readonly impairments: readonly ImpairmentName[]
  readonly roles: readonly Role[]
  readonly clients: readonly ClientName[]
  readonly via: readonly Via[]
  readonly parallel: number
  readonly build: boolean
  readonly json?: string | true
}

/** The clients of all balancers share a row. Direct clients need their own, in which the advertised addresses work. */
function rowsOf({ systems, impairments, roles, clients, via: vias }: Options): Row[] {
  const all = vias.flatMap((via) => clients.map((client) => ({ client, via })))
  const groups = [all.filter(({ via }) => via === 'direct'), all.filter(({ via }) => via !== 'direct')]
  return groups.flatMap((group) =>
    systems.flatMap((system) =>
      impairments.flatMap((impairment) => {
        const columns = group.filter((column) => appliesTo(system, impairment, column))
        return columns.length === 0 ? [] : roles.map((role) => ({ system, impairment, role, columns }))
      }),
    ),
  )
}

async function install(rows: readonly Row[], options: Options): Promise<void> {
  const columns = rows.flatMap((row) => row.columns)
  const clients = [...new Set(columns.map(({ client }) => client))]
  const needs: Need[] = ['strace']
  for (const proxy of ['nginx', 'haproxy'] as const)
    if (columns.some(({ via }) => via === proxy)) needs.push(proxy)
  if (clients.includes('go')) needs.push('go', 'protoc')
  if (clients.includes('etcd-go')) needs.push('go')
  if (rows.some(({ system }) => system === 'etcd')) needs.push('etcd')
  Object.assign(process.env, provide(needs, process.env))
  if (!options.build) return
  if (clients.includes('etcd-go')) buildEtcdGo()
  const examples = clients.flatMap((client) => exampleOf(client) ?? [])
  if (examples.length > 0) prepareWorkspace()
  await Promise.all(examples.map(build))
}

/** Keeps the nodes' logs and data if the row fails. */
async function runRow(row: Row, basePort: number, onStarted: () => void): Promise<Outcome> {
  const dir = await mkdtemp(join(tmpdir(), 'balsa-impairments-'))
  const assignment: Assignment = { row, dir, basePort }
  const child = fork(new URL('./row.ts', import.meta.url), [JSON.stringify(assignment)], {
    timeout: ROW_TIMEOUT_MS,
    // Linux shares the CPU between sessions, so a row that is starting cannot starve one that is measuring.
    detached: true,
  })
  let cells: Cell[] | undefined
  child.on('message', (message: 'started' | Cell[]) => {
    if (message === 'started') onStarted()
    else cells = message
  })
  await once(child, 'close')
  onStarted()

  const outcome = { row, cells }
  const name = `${row.system}, ${labelOf(row)}${isBalanced(row) ? ', through balancers' : ''}`
  console.log(hasPassed(outcome) ? `done  ${name}` : `failed: ${name}; the logs are in ${dir}`)
  for (const violation of cells?.flatMap(violationsOf) ?? []) console.log(`      ${violation}`)
  if (hasPassed(outcome)) await rm(dir, { recursive: true })
  return outcome
}

/** Starting a row takes most of its CPU time, so only one starts at a time. */
async function runRows(rows: readonly Row[], parallel: number): Promise<Outcome[]> {
  const outcomes: Outcome[] = []
  const remaining = rows.entries()
  let started = Promise.resolve()
  const runLane = async (lane: number): Promise<void> => {
    for (const [index, row] of remaining) {
      const previous = started
      let onStarted!: () => void
      started = new Promise((resolve) => (onStarted = resolve))
      await previous
      outcomes[index] = await runRow(row, FIRST_PORT + lane * PORTS_PER_LANE, onStarted)
    }
  }
  await Promise.all(Array.from({ length: parallel }, (_, lane) => runLane(lane)))
  return outcomes
}

const program = new Command('npm run campaign -- impairments')
  .description(
    'Impairs one node of a real cluster, and prints how long each kind of client waits. Linux only.',
  )
  .addOption(selection('systems', SYSTEMS))
  .addOption(selection('impairments', Object.keys(IMPAIRMENTS)))
  .addOption(selection('roles', ROLES))
  .addOption(selection('clients', CLIENTS))
  .addOption(selection('via', VIAS).default(['direct'], 'direct'))
  .option('--parallel <count>', 'the number of rows to run at a time', wholeNumber, DEFAULT_PARALLEL)
  .option('--no-build', "reuse the examples and etcd's client from the last run")
  .option('--json [file]', 'also write the figure of every call to this file, or print the table as JSON')
const options = program.parse().opts<Options>()
const selected = rowsOf(options)
const rows = selected.filter((row) => whyInapplicable(row) === undefined)
const notes = [...new Set(selected.flatMap((row) => whyInapplicable(row) ?? []))].join(' ')
if (rows.length === 0)
  program.error(
    `error: no row applies. ${notes || 'See "Impaired nodes" in docs/testing.md for where each client runs.'}`,
  )
if (options.parallel < 1 || options.parallel > MAX_PARALLEL)
  program.error(`error: --parallel must be from 1 to ${MAX_PARALLEL}`)

await install(rows, options)
const outcomes = await runRows(rows, options.parallel)
const passed = outcomes.filter(hasPassed).length
console.log(`\n${tableOf(outcomes)}\n\n${notes}\n${passed} passed, ${rows.length - passed} failed`)
if (options.json === true) console.log(JSON.stringify({ grid: gridOf(outcomes) }))
else if (options.json !== undefined) await writeFile(options.json, JSON.stringify(outcomes))
process.exit(passed === rows.length ? 0 : 1)
