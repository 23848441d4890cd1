// Crosses clients, entrances and faults of a follower, on this checkout and on etcd. See "Stale nodes" in
// docs/testing.md.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Command } from 'commander'
import { selection } from '../../bench/option-parsers.ts'
import { type Need, provide, ROOT } from '../../scripts/checks/needs.mjs'
import { installPackages } from '../compat/python.ts'
import { buildEtcdGo } from '../impairments/clients/etcd-go.ts'
import { PATRONI_VERSIONS } from './clients.ts'
import type { RowAssignment } from './row.ts'
import {
  type Cell,
  type ClientName,
  CLIENTS,
  type Fault,
  FAULTS,
  type Row,
  type System,
  SYSTEMS,
  tableOf,
  violationsOf,
} from './table.ts'

const ROW_TIMEOUT_MS = 240_000
const FIRST_PORT = 25_001
const CACHE = join(ROOT, '.cache', 'stale-nodes')

interface Options {
  readonly systems: readonly System[]
  readonly faults: readonly Fault[]
  readonly clients: readonly ClientName[]
  readonly json?: string | true
}

/** Makes a directory in the cache, unless an earlier run has. `make` gets a scratch directory, and returns the result. */
async function cached(name: string, make: (scratch: string) => Promise<string>): Promise<string> {
  const [dir, scratch] = [join(CACHE, name), join(CACHE, `${name}.tmp`)]
  if (existsSync(dir)) return dir
  console.log(`installing ${name}`)
  await rm(scratch, { recursive: true, force: true })
  await mkdir(scratch, { recursive: true })
  await rename(await make(scratch), dir)
  await rm(scratch, { recursive: true, force: true })
  return dir
}

async function install({ clients, systems }: Options): Promise<void> {
  const needs: Need[] = ['strace', 'go', ...(systems.includes('etcd') ? (['etcd'] as const) : [])]
  Object.assign(process.env, provide(needs, process.env))
  if (clients.includes('etcd-go')) buildEtcdGo()
  for (const [client, version] of Object.entries(PATRONI_VERSIONS))
    if (clients.includes(client as ClientName))
      await cached(client, async (scratch) => {
        await installPackages(scratch, [
          `patroni[etcd3]==${version}`,
          'psycopg[binary]==3.3.11',
          'setuptools<81',
        ])
        return scratch
      })
}

/** Resolves to undefined if the row could not be set up. Its logs are then kept. */
async function runRow(row: Row, { clients }: Options): Promise<Cell[] | undefined> {
  const dir = await mkdtemp(join(tmpdir(), 'balsa-stale-nodes-'))
  const assignment: RowAssignment = {
    ...row,
    dir,
    basePort: FIRST_PORT,
    packages: CACHE,
    clients: clients.filter((client) => client !== 'library' || row.system !== 'etcd'),
  }
  const child = fork(new URL('./row.ts', import.meta.url), [JSON.stringify(assignment)], {
    timeout: ROW_TIMEOUT_MS,
  })
  let cells: Cell[] | undefined
  child.on('message', (message: Cell[]) => (cells = message))
  await once(child, 'close')
  const name = `${row.system}, ${row.fault}`
  const isKept = cells === undefined || violationsOf(cells).length > 0
  console.log(isKept ? `failed: ${name}; the logs are in ${dir}` : `done  ${name}`)
  if (!isKept) await rm(dir, { recursive: true })
  return cells
}

const options = new Command('npm run campaign -- stale-nodes')
  .description('Impairs a follower, and compares what clients see with etcd. Linux only.')
  .addOption(selection('systems', SYSTEMS))
  .addOption(selection('faults', FAULTS))
  .addOption(selection('clients', CLIENTS))
  .option('--json [file]', 'also write all cells to this file, or print them')
  .parse()
  .opts<Options>()

await install(options)
const rows = options.faults.flatMap((fault) => options.systems.map((system) => ({ system, fault })))
const cells: Cell[] = []
let notRun = 0
for (const row of rows) {
  const measured = await runRow(row, options)
  if (measured === undefined) notRun++
  else cells.push(...measured)
}
if (options.json === true) console.log(JSON.stringify({ cells }))
else if (options.json !== undefined) await writeFile(options.json, JSON.stringify(cells))
const violations = violationsOf(cells)
const failedCells = new Set(violations.map((line) => line.split(':')[0])).size
const passed = cells.filter(({ system }) => system === 'current').length - failedCells
console.log(`\n${tableOf(cells)}\n`)
for (const violation of violations) console.log(`failed: ${violation}`)
console.log(`${passed} passed, ${failedCells + notRun} failed`)
process.exit(failedCells + notRun === 0 ? 0 : 1)
