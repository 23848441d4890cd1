// Nodes are assembled as in production, and the client library is real; time, network and disks are simulated from one
// seed. Runs are deterministic because events happen one at a time in virtual time, pending promises settle between
// events, and each component has its own random generator.
//
// Each run injects at least three kinds of fault: partitions, lost and reordered messages, crashes and power cuts at
// any I/O step, pauses, clock skew, disk failures, rolling restarts or membership changes. As in LevelDB, a power cut
// can lose any unsynced batch. Once the faults end, the cluster must recover and the history must be linearizable. To add
// a fault, write an object with a name and `apply(world)` in ./faults, and list it in index.ts there.
//
// After every step, invariants.ts checks Raft's five guarantees, durability before acknowledgment, equal state hashes,
// exactly-once writes and watch events, and that a linearizable read sees everything committed or acknowledged before
// it began.
//
// Two kinds of client share the same keys and history. Library clients follow the leader, and half of their writes are
// fast writes. Unary clients stay on one node and have no session, so followers and learners serve their reads and
// forward their writes. The summary's `requests` line counts each path. Passwords and gRPC deadlines are not simulated.
//
// Every cluster starts below the oldest feature level, and no client's entry may precede the one that raises it: see
// floor.ts. In the swarm and with --core, a quarter of the runs disturb the leaders until then.
//
// checks.ts names the checks that not every run reaches, and the excuses that skip one or pardon a wrong outcome. The
// summary says in how many seeds each check ran and was excused.
//
// ---- The swarm (the default) ----
//
// Each seed turns on a random subset of the features in swarm/plan.ts, with limits so small that the guards trip often:
// a few dozen keys fill a node's memory. The summary shows how often each pair of features was on together, and in how
// many seeds each guard tripped. Besides the checks above and those of --recovery:
// - Liveness. Once the faults end, an operator reads the nodes' conditions and does as little as their remedies allow.
//   A minority of low disks stays low until every client has written. Then archives and standbys must reach the
//   present, and every condition must clear.
// - Honesty. A node that keeps refusing requests must report the matching condition.
// - Guards. No write is refused because of a read replica, a standby never refuses a change that only deletes, and
//   compaction leaves no gap in an archive whose target has always worked.
// - Quotas match a model after every entry. No write may take a prefix over a quota that was in force when it was sent,
//   and none may be refused without exceeding one.
// - Permissions come and go, and no entry may change a key that its user cannot write.
// - The leader closes idle sessions that keep too many responses, even those of a deleted user.
// - An abandoned lease ends within its TTL, two checks and the time of a write, even during a long entry.
// - Jobs, tasks under locks, leaders and mirrors keep the library's promises: see swarm/task-runner.ts.
// - A reused sequence number is refused, and a retry never is: see swarm/sequence-reuse.ts.
// - Writes without a session survive their leader, and are applied at most once: see swarm/sessionless-writes.ts.
// - Revisions have the time of their leader's wall clock, which may be wrong and jump: see time-model.ts.
// - Rate limits come with a response budget for one range of a few keys. At the end, no response may still hold it.
//   The budget of watches then holds only a few events.
//
// Low disks do not fill up, and nodes do not run out of memory: only the guards' view of both is simulated.
//
// ---- --core ----
//
// `--rate 8` is its cheapest useful load. With --lease-holders or --lock-takers, a lease counts as long from two
// seconds on. No key may expire early, and a last one must expire although the leader keeps crashing.
//
// ---- --self-repair ----
//
// Disks are also wiped, damaged and unmounted, from the moment of founding. Every node must regain its vote. In a third
// of the runs, disks are lost regardless of the majority; the cluster may then stop, but must not lose a write or found
// itself again. After the faults, an operator may put back replaced disks on a majority, mount a volume of an earlier
// installation, or recover one node and leave the others running. No old data may be admitted, and at most one cluster
// may be ready.
//
// ---- --recovery ----
//
// Clusters at three sites run under the same faults, with an archive target that is sometimes unreachable, slow or
// loses acknowledgments. Applications write keys, leases, locks, users and roles. An operator (recovery/operator.ts)
// adds standbys, promotes them, fails back, restores backups and archives, forces new clusters, and wipes or rewinds
// sources. In some seeds, the source proves no identity, like etcd. `--faults lagging-successor` aims at one rare case:
// a member that caught up by snapshot takes over while the target is unreachable.
//
// In a third of the seeds, clusters also grow from one node or after a recovery, and a restore may miss some nodes
// (recovery/machines.ts). Members lose their disks and are replaced. A sole founder that starts empty must stop,
// no client may see a restored cluster without its data, and every machine must end up as a voter.
//
// A model records every state that each cluster had, and recovery/checks compares with it:
// - An archive rebuilds to a state that its cluster had, with users and leases. It has no gap unless something was
//   dropped before it was archived, and it reaches the present once the faults end. A restored cluster starts with that
//   state.
// - Encryption starts, rotates and ends only on request, in 40% of the seeds. Nothing written while it is on reaches
//   the target in plaintext, and no node decrypts. A base for the current key restores without older ones, which no
//   object needs after --keep. A missing key is not reported as damage, and retention never relies on a damaged base
//   (the target damages some objects in these seeds).
// - A standby has a prefix of its source's history, with the TTLs of its leases. It catches up, or stops for a valid
//   reason.
// - Standbys, archives and restores keep the original times of revisions.
// - Within a lineage, revisions never go back, lease and session ids never repeat, and a client never writes to a
//   cluster that does not continue its previous one.
// - A wall clock that is wrong for a few seconds costs no restore point and stops neither bases nor retention. A restore
//   by time finds the right revision, or warns. A fifth of the seeds end with such jumps (recovery/clock-jumps.ts).
//   The same holds for one clock of three that stays far ahead, and the status names its node.
//
// This mode does not simulate S3, compression, age or etcd's protocol.
import { writeFileSync } from 'node:fs'
import { Command, InvalidArgumentError, Option } from 'commander'
import { defaultJobs, runAll } from './jobs.ts'
import { sequenceDiagram } from './mermaid.ts'
import type { PlanOptions } from './plan.ts'
import { LAGGING_SUCCESSOR } from './recovery/target-faults.ts'
import { lastLine, progressLine, summary } from './report.ts'
import { defaultsOf, scenarioOf } from './scenario.ts'
import { shrink } from './shrink.ts'
import { FEATURES, type Feature } from './swarm/features.ts'
import { Totals } from './totals.ts'
import type { TraceLine } from './trace.ts'
import type { Breach } from './stage.ts'
import type { Mode } from './checks.ts'

interface Flags {
  readonly seeds: number
  readonly from: number
  readonly minutes?: number
  readonly jobs: number
  readonly recovery?: boolean
  readonly selfRepair?: boolean
  readonly core?: boolean
  readonly features?: Feature[]
  readonly nodes?: number[]
  readonly faults?: string[]
  readonly seconds?: number
  readonly rate?: number
  readonly leaseHolders?: number
  readonly clockDrift?: number
  readonly lockTakers?: number
  readonly only?: number[]
  readonly allChecks?: boolean
  readonly replay?: number
  readonly shrink?: number
  readonly trace?: boolean
  readonly mermaid?: string
  readonly window?: [number, number]
}

const PROGRESS_MS = 5000

function parseInteger(text: string): number {
  const number = Number(text)
  if (!Number.isSafeInteger(number) || number < 0)
    throw new InvalidArgumentError('Expected a non-negative integer.')
  return number
}

function parsePositive(text: string): number {
  const number = Number(text)
  if (!(number > 0)) throw new InvalidArgumentError('Expected a number greater than 0.')
  return number
}

function parseIntegers(text: string): number[] {
  return text === '' ? [] : text.split(',').map(parseInteger)
}

function parseSizes(text: string): number[] {
  const found = parseIntegers(text)
  if (found.length === 0 || found.includes(0))
    throw new InvalidArgumentError('Expected a list of positive integers.')
  return found
}

function parseNames(text: string): string[] {
  return text === 'none' ? [] : text.split(',')
}

function parseFeatures(text: string): Feature[] {
  const names = parseNames(text) as Feature[]
  if (!names.every((name) => FEATURES.includes(name)))
    throw new InvalidArgumentError(`Expected some of ${FEATURES.join(', ')}.`)
  return names
}

function parseWindow(text: string): [number, number] {
  const [from, to] = text.split('-').map(Number)
  if (from === undefined || to === undefined || !(from < to))
    throw new InvalidArgumentError('Expected a range, such as 12.5-14.')
  return [from * 1000, to * 1000]
}

const program = new Command('npm run campaign -- sim')
  .description(
    'Runs whole clusters on simulated machines, injects faults, and checks invariants at every step.',
  )
  .addOption(
    new Option(
      '--features <names>',
      'features to turn on, or `none` (default: a random subset for each seed)',
    )
      .argParser(parseFeatures)
      .conflicts(['core', 'recovery', 'selfRepair']),
  )
  .addOption(
    new Option('--core', 'concentrate on consensus and storage: longer runs, with few features').conflicts([
      'recovery',
      'selfRepair',
    ]),
  )
  .addOption(
    new Option('--self-repair', "concentrate on lost disks, followed by an operator's mistakes").conflicts(
      'recovery',
    ),
  )
  .option('--recovery', 'concentrate on failovers and restores across several clusters')
  .option('--seeds <count>', 'number of runs', parseInteger, 100)
  .option('--from <seed>', 'first seed', parseInteger, 1)
  .option('--minutes <minutes>', 'run for this long instead of a fixed number of seeds', parsePositive)
  .option(
    '--nodes <sizes>',
    'cluster sizes to choose from (default: 1,3,5; 1,3,5,7 with --core; 1,3 with --recovery; 3,5 with --self-repair)',
    parseSizes,
  )
  .option('--faults <names>', 'faults to choose from, or `none` (default: all)', parseNames)
  .option('--jobs <count>', 'number of parallel processes', parseInteger, defaultJobs())
  .option('--seconds <seconds>', 'how long to inject faults in each run', parsePositive)
  .option('--rate <operations>', 'client operations per simulated second', parsePositive)
  .option('--lease-holders <count>', 'number of clients that hold leases', parseInteger)
  .option('--lock-takers <count>', 'number of clients that compete for locks', parseInteger)
  .option(
    '--clock-drift <fraction>',
    'maximum clock drift when leases are used (default: the most that leases tolerate)',
    parsePositive,
  )
  .option('--only <numbers>', 'inject only the planned faults with these numbers', parseIntegers)
  .option('--all-checks', 'fail if a check of this simulation runs in none of the seeds')
  .option('--replay <seed>', 'replay a single seed exactly', parseInteger)
  .option('--trace', 'with --replay: print every event')
  .option('--mermaid <file>', 'with --replay: write a sequence diagram')
  .option(
    '--window <from-to>',
    'time range of the trace and diagram, in seconds (diagram default: the last second)',
  )
  .option('--shrink <seed>', 'find a minimal set of faults that still causes the violation', parseInteger)
program.options.find(({ long }) => long === '--window')!.argParser(parseWindow)

const flags = program.parse().opts<Flags>()
const mode: Mode = flags.core
  ? 'core'
  : flags.recovery
    ? 'recovery'
    : flags.selfRepair
      ? 'self-repair'
      : 'swarm'
const swarm = mode === 'swarm'
const defaults = defaultsOf({ ...flags, swarm })
const known = [...defaults.faults, ...(flags.recovery ? [LAGGING_SUCCESSOR.name] : [])]
const unknown = flags.faults?.find((name) => !known.includes(name))
if (unknown !== undefined)
  program.error(`error: unknown fault ${unknown}. Available faults: ${known.join(', ')}.`)
const options: PlanOptions = {
  recovery: flags.recovery,
  selfRepair: flags.selfRepair,
  swarm,
  features: flags.features,
  nodes: flags.nodes ?? defaults.nodes,
  faults: flags.faults ?? defaults.faults,
  troubleMs: flags.seconds === undefined ? undefined : flags.seconds * 1000,
  only: flags.only,
  rate: flags.rate,
  leaseHolders: flags.leaseHolders,
  lockTakers: flags.lockTakers,
  clockDrift: flags.clockDrift,
}

if (flags.replay !== undefined) await replay(flags.replay)
else if (flags.shrink !== undefined) await shrinkSeed(flags.shrink)
else await runMany()

async function runMany(): Promise<void> {
  const totals = new Totals()
  const startedAt = performance.now()
  const elapsed = (): number => performance.now() - startedAt
  let seed = flags.from
  const next = () => {
    const isDone =
      flags.minutes === undefined ? seed >= flags.from + flags.seeds : elapsed() > flags.minutes * 60_000
    return isDone ? undefined : { ...options, seed: seed++ }
  }
  const failures: [seed: number, rule: string][] = []
  const fail = (failing: number, breach: Breach): void => {
    failures.push([failing, breach.rule])
    printViolation(failing, breach, options)
  }
  const progress = setInterval(() => console.log(progressLine(totals, elapsed())), PROGRESS_MS)
  try {
    await runAll(
      flags.jobs,
      next,
      (result) => {
        totals.add(result)
        if (result.breach !== undefined) fail(result.seed, result.breach)
      },
      ({ seed: lost }, reason) => {
        totals.addLost()
        fail(lost, { rule: 'the run ends', what: reason, at: 0 })
      },
    )
  } finally {
    clearInterval(progress)
  }
  console.log(summary(totals, elapsed()))
  // Repeat the failures at the end, where they are easy to find after a long run.
  for (const [failing, rule] of failures) console.log(`${rule}: ${replayCommand(failing, options)}`)
  const unused = flags.allChecks ? totals.unusedChecks(mode) : []
  for (const check of unused) console.log(`failed: the check "${check}" ran in no seed`)
  console.log(lastLine(totals))
  process.exitCode = totals.violations + unused.length > 0 ? 1 : 0
}

async function replay(seed: number): Promise<void> {
  const lines: TraceLine[] = []
  const [from, to] = flags.window ?? [0, Infinity]
  const isWanted = flags.trace === true || flags.mermaid !== undefined
  const write = (line: TraceLine): void => {
    if (line.at < from || line.at > to) return
    if (flags.trace) console.log(formatTraceLine(line))
    if (flags.mermaid !== undefined) lines.push(line)
  }
  const result = await scenarioOf(seed, options).run(isWanted ? write : undefined)
  if (flags.mermaid !== undefined) {
    const shown = flags.window ? lines : lines.filter(({ at }) => at >= result.simulatedMs - 1000)
    const ids = Array.from({ length: result.nodes }, (_, i) => `n${i + 1}`)
    writeFileSync(flags.mermaid, sequenceDiagram(shown, ids))
  }
  const totals = new Totals()
  totals.add(result)
  console.log(summary(totals, result.realMs))
  if (result.features) console.log(`features: ${result.features.join(', ') || 'none'}`)
  console.log(`trace hash: ${result.traceHash}`)
  if (result.breach !== undefined) printViolation(seed, result.breach, options)
  console.log(lastLine(totals))
  process.exitCode = result.breach === undefined ? 0 : 1
}

async function shrinkSeed(seed: number): Promise<void> {
  const shrunk = await shrink(seed, options, (message) => console.log(message))
  if (shrunk === undefined) {
    console.log(`seed ${seed} has no violations`)
    return
  }
  console.log(`faults remaining after ${shrunk.runs} runs:`)
  for (const { at, fault, durationMs } of shrunk.faults) {
    console.log(`  at ${(at / 1000).toFixed(3)} s ${fault.name}, for ${Math.round(durationMs)} ms`)
  }
  printViolation(seed, shrunk.breach, shrunk.options)
  process.exitCode = 1
}

/** Prints which rule was violated, how, and the command that reproduces it. */
function printViolation(seed: number, { rule, what, at }: Breach, failing: PlanOptions): void {
  console.log(`\nseed ${seed}: ${rule} violated at ${(at / 1000).toFixed(3)} s: ${what}`)
  console.log(`  ${replayCommand(seed, failing)}\n`)
}

function replayCommand(seed: number, failing: PlanOptions): string {
  return `npm run campaign -- sim --replay ${seed}${flagsOf(failing)}`
}

function flagsOf(failing: PlanOptions): string {
  const { nodes, faults, troubleMs, only, rate, leaseHolders, lockTakers, clockDrift } = failing
  const parts = failing.recovery ? [' --recovery'] : failing.selfRepair ? [' --self-repair'] : []
  if (flags.core) parts.push(' --core')
  if (failing.features) parts.push(` --features ${failing.features.join(',') || 'none'}`)
  if (String(nodes) !== String(defaults.nodes)) parts.push(` --nodes ${nodes.join(',')}`)
  if (String(faults) !== String(defaults.faults)) parts.push(` --faults ${faults.join(',') || 'none'}`)
  if (troubleMs !== undefined) parts.push(` --seconds ${troubleMs / 1000}`)
  if (rate !== undefined) parts.push(` --rate ${rate}`)
  if (leaseHolders !== undefined) parts.push(` --lease-holders ${leaseHolders}`)
  if (lockTakers !== undefined) parts.push(` --lock-takers ${lockTakers}`)
  if (clockDrift !== undefined) parts.push(` --clock-drift ${clockDrift}`)
  if (only !== undefined) parts.push(` --only ${only.join(',')}`)
  return parts.join('')
}

function formatTraceLine({ at, who, to, what }: TraceLine): string {
  return `${(at / 1000).toFixed(4).padStart(8)} ${who}${to === undefined ? '' : ` → ${to}`} ${what}`
}
