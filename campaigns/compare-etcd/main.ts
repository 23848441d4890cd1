import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { Command, InvalidArgumentError } from 'commander'
import { PROGRAMS } from '../../bench/etcd/preconditions.ts'
import { fewest } from '../../test/support/fewest.ts'
import { reservePorts } from '../../test/support/ports.ts'
import { Rng } from '../sim/engine/rng.ts'
import { Comparison, formatDifference, formatRequest, type Difference } from './comparison.ts'
import { gatewayOutcomes, RECORDED_OUTCOMES } from './gateway.ts'
import { KNOWN, type KnownDifference } from './known.ts'
import { randomRequest, type Request } from './requests.ts'
import { Servers } from './servers.ts'

interface Flags {
  readonly seed: number
  readonly seeds: number
  readonly steps: number
  readonly only?: readonly number[]
  readonly record?: boolean
}

function parseInteger(text: string): number {
  const number = Number(text)
  if (text.trim() === '' || !Number.isSafeInteger(number) || number < 0)
    throw new InvalidArgumentError('Must be a non-negative integer.')
  return number
}

const program = new Command('npm run campaign -- compare-etcd')
  .description(
    'Sends the same etcd API requests to a fresh Balsa node and a fresh etcd, and compares responses and events.',
  )
  .option('--seed <seed>', 'first seed', parseInteger, 1)
  .option('--seeds <count>', 'number of seeds, each run on fresh stores', parseInteger, 20)
  .option('--steps <count>', 'number of requests per seed', parseInteger, 200)
  .option('--only <steps>', 'run only these steps of the first seed, such as 3,17', (text) =>
    text.split(',').map(parseInteger),
  )
  .option('--record', "rewrite the recorded responses of etcd's JSON gateway")
const { seed: first, seeds, steps, only, record } = program.parse().opts<Flags>()

/** The etcd release that Balsa is compatible with. */
const RELEASE = '3.7'
const [port] = await reservePorts(1)
const counts = { passed: 0, failed: 0, skipped: 0 }
let requests = 0

// Exit explicitly so that etcd is stopped too.
for (const signal of ['SIGINT', 'SIGTERM'] as const) process.once(signal, () => process.exit(1))

const problem = problemWithEtcd()
if (problem !== undefined) {
  console.log(`######## SKIPPED: ${problem} ########`)
  counts.skipped = 1
} else {
  const startedAt = performance.now()
  // Skip the known differences when replaying a run.
  if (only === undefined) for (const known of KNOWN) await checkKnown(known)
  if (only === undefined) await checkRecording()
  const last = only === undefined ? first + seeds : first + 1
  for (let seed = first; seed < last; seed++) await checkSeed(seed)
  const seconds = Math.round((performance.now() - startedAt) / 1000)
  console.log(`seeds ${first} to ${last - 1}: ${requests} requests to each store, ${seconds} s`)
}
console.log(`${counts.passed} passed, ${counts.failed} failed, ${counts.skipped} skipped`)
process.exit(counts.failed > 0 ? 1 : 0)

/** Describes what is wrong with the installed etcd, and how to fix it. */
function problemWithEtcd(): string | undefined {
  const hint =
    `Take one from https://github.com/etcd-io/etcd/releases, and put it on the PATH or name it: ` +
    'ETCD=path/to/etcd npm run campaign -- compare-etcd'
  try {
    const version = execFileSync(PROGRAMS.etcd.file, ['--version'], { encoding: 'utf8' }).split('\n')[0]!
    return version.includes(` ${RELEASE}.`)
      ? undefined
      : `etcd ${RELEASE} is required, but found "${version}". ${hint}`
  } catch {
    return `etcd not found (${PROGRAMS.etcd.file}). ${hint}`
  }
}

interface Outcome {
  readonly asked: readonly Request[]
  readonly difference: Difference | undefined
}

/** Runs the given steps of a seed on fresh stores, up to the first difference. */
async function run(seed: number, numbers: readonly number[]): Promise<Outcome> {
  const isKnown = (difference: Difference): boolean => KNOWN.some(({ explains }) => explains?.(difference))
  await using servers = await Servers.start(port!)
  using comparison = new Comparison(servers.addresses, { largeValues: seed % 8 === 0, isKnown })
  const { sent } = comparison
  for (const number of numbers) {
    // Each step has its own generator, so it barely changes when other steps are omitted.
    const difference = await comparison.send(randomRequest(Rng.of(seed, `${number}`), comparison.situation))
    if (difference !== undefined) return { asked: sent, difference }
  }
  return { asked: sent, difference: await comparison.settle() }
}

async function checkSeed(seed: number): Promise<void> {
  const numbers = only ?? Array.from({ length: steps }, (_, number) => number)
  let { asked, difference } = await run(seed, numbers)
  requests += asked.length
  if (difference === undefined) {
    counts.passed++
    return
  }
  counts.failed++
  console.log(`\nfailed: compare-etcd: seed ${seed}\n${formatDifference(difference)}`)
  console.log('Minimizing the requests…')
  const needed = await fewest(numbers, async (fewer) => {
    const tried = await run(seed, fewer)
    if (tried.difference === undefined) return false
    ;({ asked, difference } = tried)
    return true
  })
  console.log(asked.map((request) => `  ${formatRequest(request)}`).join('\n'))
  console.log(formatDifference(difference))
  console.log(`to reproduce: npm run campaign -- compare-etcd --seed ${seed} --only ${needed.join(',')}`)
}

/** Checks the recording with which the tests compare Balsa's JSON gateway. */
async function checkRecording(): Promise<void> {
  await using servers = await Servers.start(port!)
  const text = `${JSON.stringify(await gatewayOutcomes(servers.addresses[0]), undefined, 2)}\n`
  if (record) writeFileSync(RECORDED_OUTCOMES, text)
  const isCurrent = withoutSyntaxErrors(readFileSync(RECORDED_OUTCOMES, 'utf8')) === withoutSyntaxErrors(text)
  counts[isCurrent ? 'passed' : 'failed']++
  if (!isCurrent)
    console.log('failed: compare-etcd: the gateway differs from its recording; rerun with --record')
}

/** Go's JSON parser words these, so they depend on the version of Go that has built etcd. */
function withoutSyntaxErrors(recording: string): string {
  return recording.replace(/"400 invalid (?:character|escape sequence) .*"/g, '"400 syntax error"')
}

/** Checks that a known difference still occurs, which keeps the list accurate. */
async function checkKnown({ name, reason, example }: KnownDifference): Promise<void> {
  await using servers = await Servers.start(port!)
  using comparison = new Comparison(servers.addresses)
  const differences: (Difference | undefined)[] = []
  for (const request of example) differences.push(await comparison.send(request))
  const last = differences.pop() ?? (await comparison.settle())
  const early = differences.find((difference) => difference !== undefined)
  if (last !== undefined && early === undefined) {
    counts.passed++
    console.log(`known: ${name}: ${reason}`)
    return
  }
  counts.failed++
  console.log(`\nfailed: compare-etcd: ${name}`)
  if (early !== undefined) console.log(formatDifference(early))
  else console.log('  This difference no longer occurs: remove it from campaigns/compare-etcd/known.ts')
}
