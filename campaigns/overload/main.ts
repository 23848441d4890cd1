// The well-behaved client puts, gets, watches and renews a 3-second lease, through both the library and the etcd API. A
// scenario passes if no node dies or becomes stale, the leader stays, and that client keeps its lease, sees no error,
// and has a 99th percentile under 100 ms for each kind of call. Beside an atomic delete, only stale reads must be that
// fast. The heavy client's own outcome is shown but not judged. With --rate-limit, a limited flood may at most double the
// neighbor's 99th percentile. The gate and the full run do not check latencies, because they may share their machine.
//
// The campaign needs Linux. Each node is limited by a cgroup below the campaign's own. That takes write access to it
// and, with cgroup v2, a memory controller that is already enabled for its children. Otherwise the campaign warns,
// passes --memory to the nodes, and fails a scenario in which a node's anonymous memory exceeds the limit.
//
// A million keys do not fit in 256 MiB, so use `--memory 256` with `--scale 0.25`.
import { tmpdir } from 'node:os'
import { Command, InvalidArgumentError } from 'commander'
import { checkPrerequisites } from '../../bench/etcd/preconditions.ts'
import { Campaign, type CampaignOptions } from './campaign.ts'
import { NodeCgroups } from './cgroups.ts'
import { SCENARIOS } from './scenarios.ts'
import { problemsOf, type Result, summaryOf, tableOf } from './verdict.ts'

function positive(text: string): number {
  const number = Number(text)
  if (!Number.isFinite(number) || number <= 0) throw new InvalidArgumentError('Must be a positive number.')
  return number
}

function canCreateCgroups(bytes: number): boolean {
  try {
    using probe = new NodeCgroups(bytes)
    probe.confine('probe', [])
    return true
  } catch (error) {
    console.log(`cannot create a memory cgroup: ${(error as Error).message}`)
    return false
  }
}

const program = new Command('npm run campaign -- overload')
  .description(
    'Runs a well-behaved client alongside a series of heavy clients, on nodes with limited memory.',
  )
  .option('--etcd', 'run against etcd, on the PATH or in ETCD, and only report', false)
  .option('--only <names>', 'run the scenarios whose names contain one of these, separated by commas')
  .option('--seconds <seconds>', 'duration of a flood', positive, 20)
  .option('--scale <factor>', 'multiply the numbers of keys, watches and calls in flight', positive, 1)
  .option('--follower', 'connect to a follower; the library still finds the leader', false)
  .option('--memory <MiB>', 'memory limit per node', positive, 512)
  .option('--no-cgroup', 'only sample memory, as when no cgroup can be created')
  .option('--rate-limit', 'instead, measure how much a flood slows a neighbor without and with a rate limit')
  .option('--rounds <n>', 'rounds of --rate-limit (default: 9, or 1 with --no-latency-check)', positive)
  .option('--large-values', 'instead, sample memory during every call that returns values, with slow readers')
  .option('--no-latency-check', 'report latencies without failing on them, for a shared machine')
  .option('--json', 'print one line of JSON per scenario instead of the table')
  .addHelpText(
    'after',
    `\nScenarios:\n${SCENARIOS.map(({ name, title }) => `  ${name.padEnd(21)}${title}`).join('\n')}`,
  )
const flags = program.parse().opts<
  CampaignOptions & {
    readonly only?: string
    readonly latencyCheck: boolean
    readonly rateLimit?: boolean
    readonly rounds?: number
    readonly largeValues?: boolean
    readonly json?: boolean
  }
>()
if (flags.rateLimit) {
  const { measureRateLimit } = await import('./rate-limit.ts')
  const missing = await checkPrerequisites(tmpdir(), ['h2load'])
  if (missing !== undefined) program.error(missing)
  const { markdown, problems } = await measureRateLimit(flags.latencyCheck, flags.rounds)
  console.log(flags.json ? JSON.stringify({ markdown }) : markdown)
  for (const problem of problems) console.log(`failed: overload, ${problem}`)
  process.exit(problems.length > 0 ? 1 : 0)
}
if (process.platform !== 'linux') program.error('this campaign needs Linux')
if (flags.largeValues) {
  if (flags.etcd) program.error('--large-values cannot run against etcd')
  const { tryLargeValues } = await import('./large-values.ts')
  process.exit((await tryLargeValues({ ...flags, cgroup: false })) > 0 ? 1 : 0)
}
const chosen = SCENARIOS.filter(({ name }) =>
  (flags.only ?? '').split(',').some((part) => name.includes(part)),
)
if (chosen.length === 0) program.error(`no scenario matches "${flags.only}"; see --help`)
const obstacle = flags.etcd ? await checkPrerequisites(tmpdir(), ['etcd']) : undefined
if (obstacle !== undefined) program.error(obstacle)

const options = { ...flags, cgroup: flags.cgroup && canCreateCgroups(flags.memory * 2 ** 20) }
if (!options.cgroup) console.log('######## NO REAL MEMORY LIMIT: memory is only sampled ########')
const interruption = new AbortController()
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => interruption.abort())
const print = (text: string): void => console.log(`[${Math.round(process.uptime())} s] ${text}`)

const rows: [title: string, result: Result][] = []
let failed = 0
{
  await using campaign = new Campaign(options, interruption.signal, print)
  for (const scenario of chosen) {
    if (options.etcd && scenario.needsLibrary) continue
    const result = await campaign.run(scenario)
    if (interruption.signal.aborted) break
    rows.push([scenario.title, result])
    const problems = problemsOf(result, options.memory, flags.latencyCheck)
    if (flags.json) console.log(JSON.stringify(summaryOf(scenario, result, options)))
    if (problems.length === 0) print(`passed: ${scenario.name}`)
    else {
      failed++
      console.log(`failed: overload, ${scenario.name}: ${problems.join(', ')}`)
      for (const { errors } of result.clients)
        if (errors.length > 0) console.log(`  first error: ${errors[0]}`)
    }
  }
}

if (!flags.json) {
  console.log(
    `\n${options.etcd ? 'etcd' : 'Balsa'} at ${options.follower ? 'a follower' : 'the leader'}, scale ${options.scale}, ` +
      `${options.memory} MiB per node (${options.cgroup ? 'cgroup' : 'NOT ENFORCED'}). ` +
      "p99 is the worst of the well-behaved client's puts, gets and watch events.\n",
  )
  console.log(`${tableOf(rows, options.memory)}\n`)
}
console.log(`${rows.length - failed} passed, ${failed} failed, ${chosen.length - rows.length} skipped`)
process.exitCode = interruption.signal.aborted || (failed > 0 && !options.etcd) ? 1 : 0
