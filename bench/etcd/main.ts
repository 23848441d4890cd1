import { tmpdir } from 'node:os'
import { Command } from 'commander'
import { listOf, oneOf, wholeNumber } from '../option-parsers.ts'
import { addContestant, BASELINE, THIS_CHECKOUT, type Contestant } from './contestants.ts'
import { CALL_PARTS, duel, DUEL_PARTS, type DuelOptions, type DuelPart } from './duel.ts'
import { checkPrerequisites } from './preconditions.ts'
import { Scoreboard } from './scoreboard.ts'
import { ROLES, type Role } from './target.ts'

interface Options {
  readonly duel?: true | readonly (DuelPart | 'all')[]
  readonly contestant?: readonly Contestant[]
  readonly roles: readonly Role[]
  readonly loadRoles?: readonly Role[]
  readonly wait: number
  readonly percent: number
  readonly rounds: number
  readonly warmCalls: number
  readonly pairs: number
  readonly valueBytes: number
  readonly warmUp: number
  readonly seconds: number
  readonly basePort: number
  readonly etcdBasePort: number
  readonly dir: string
  readonly json?: boolean
}

const program = new Command('npm run bench -- etcd')
  .description(
    'Compare small calls, startup and idle cost of etcd, this checkout and other builds, in one Markdown table. ' +
      'For failover, see `npm run bench -- failover` and `npm run bench -- availability --etcd`.',
  )
  .option('--pairs <n>', 'number of runs per system and row', wholeNumber, 3)
  .option('--value-bytes <n>', 'value size in bytes', wholeNumber, 256)
  .option('--warm-up <s>', 'warm-up before each measurement, in seconds', wholeNumber, 1)
  .option('--seconds <s>', 'duration of each measurement in seconds', wholeNumber, 2)
  .option('--base-port <port>', 'first port to try for Balsa', wholeNumber, 21_001)
  .option('--etcd-base-port <port>', 'first port to try for etcd', wholeNumber, 23_790)
  .option('--dir <dir>', 'data directory for both systems; must be on disk, not in memory', tmpdir())
  .option('--json', 'print one JSON object instead of a table')
  .option(
    '--duel [list]',
    'the parts to run: cold and warm (quiet puts and gets), serial (one put at a time), load ' +
      "(64 in flight), list (the leader's CPU time). These run only if listed, or with `all`: idle (disk writes), memory " +
      '(after 100,000 keys), rebuild (1 GB), restart (4 million keys)',
    listOf(oneOf<DuelPart | 'all'>([...DUEL_PARTS, 'all'])),
  )
  .option(
    '--contestant <build>',
    'add a built checkout to the duel, as "[LABEL=]DIRECTORY [VARIABLE=value]... [--node-flag]..." (repeatable)',
    addContestant,
  )
  .option('--roles <list>', 'roles of the nodes that the duel calls', listOf(oneOf<Role>(ROLES)), [...ROLES])
  .option('--load-roles <list>', "limit the duel's load part to some of --roles", listOf(oneOf<Role>(ROLES)))
  .option('--wait <s>', "seconds to wait between startup and the duel's cold calls", wholeNumber, 60)
  .option(
    '--percent <n>',
    "shrink the duel's idle, memory, rebuild and restart parts to this size",
    wholeNumber,
    100,
  )
  .option('--rounds <n>', "timed calls per cell of the duel's quiet rows", wholeNumber, 60)
  .option(
    '--warm-calls <n>',
    "number of puts, and of gets, before the duel's warm calls, unless its serial part has run",
    wholeNumber,
    2000,
  )
  .action((options: Options) => main(options, duelOf(options)))

await program.parseAsync()

function duelOf(options: Options): DuelOptions {
  const { duel: parts = true, contestant = [], roles } = options
  for (const [part, role] of [
    ['serial', 'leader'],
    ['list', 'follower'],
  ] as const) {
    if (parts !== true && parts.includes(part) && !roles.includes(role)) {
      program.error(`error: --duel ${part} needs "${role}" in --roles`)
    }
  }
  return {
    ...options,
    parts:
      parts === true
        ? CALL_PARTS
        : parts.includes('all')
          ? DUEL_PARTS
          : parts.filter((part) => part !== 'all'),
    roles: ROLES.filter((role) => roles.includes(role)),
    contestants: [THIS_CHECKOUT, ...contestant],
    scale: options.percent / 100,
    runs: options.pairs,
  }
}

async function main(options: Options, duelOptions: DuelOptions): Promise<void> {
  const problem = await checkPrerequisites(options.dir)
  if (problem !== undefined) {
    console.error(problem)
    process.exitCode = 1
    return
  }
  const interruption = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => interruption.abort())
  const scores = new Scoreboard([BASELINE, ...duelOptions.contestants.map(({ label }) => label)])
  try {
    await duel(duelOptions, scores, interruption.signal, log)
  } catch (error) {
    // The clusters have stopped. The results so far are still printed.
    if (!interruption.signal.aborted) {
      log(`aborted: ${error instanceof Error ? error.message : String(error)}`)
      process.exitCode = 1
    }
  }
  const { seconds, warmUp, valueBytes } = options
  const settings = { node: process.version, seconds, warmUp, valueBytes }
  console.log(options.json ? JSON.stringify({ settings, duel: scores }) : scores.toMarkdown())
}

function log(text: string): void {
  process.stderr.write(`${text}\n`)
}
