// The traffic is that of etcd 3.7.4's robustness tests, sent through etcd's Go client: Kubernetes' lists, updates and
// watches, or puts, deletes, transactions and leases. Meanwhile, the history is compacted. In each round, the leader is
// killed, paused, isolated, and wiped and replaced; random, overlapping faults follow. etcd's validators then check
// linearizability, reads of older revisions, and the watch guarantees: no event is lost, repeated, reordered or split
// from its revision, and no progress notification is early.
//
// A round also fails if it did too little or a validator times out, and then keeps its history and logs. Every run ends
// with puts whose deadlines expire in flight, none of which the client may repeat, and with two controls: a build that
// ends calls early and one that drops an event must both be rejected. Go must be 1.26 or later.
//
// The validators are unmodified, but part of their input is ours. They need the order of writes, which etcd reads from
// its own log. Here, a separate client reads the whole store at every revision, and etcd's model must explain each one
// with a recorded request. That also settles which failed writes took effect.
//
// Lease expiry, access control and power cuts are not covered.
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Command, InvalidArgumentError, Option } from 'commander'
import { isInstalled, run } from '../../test/support/programs.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { buildMutant, DROP_EVENT, EARLY_DEADLINE } from './mutant.ts'
import { runDeadlineRound, runRound, TRAFFICS, type RoundResult, type Traffic } from './round.ts'

const CHECKER_SOURCE = fileURLToPath(new URL('checker', import.meta.url))
const BUILD_TIMEOUT_MS = 30 * 60_000

interface Flags {
  readonly rounds: number
  readonly seconds: number
  readonly seed: number
  readonly traffic?: Traffic
  readonly dropEvent?: true
}

function parsePositiveInteger(text: string): number {
  const number = Number(text)
  if (!Number.isSafeInteger(number) || number < 1)
    throw new InvalidArgumentError('Must be a positive integer.')
  return number
}

const flags = new Command('npm run campaign -- robustness')
  .description(
    "Runs etcd's robustness traffic against three nodes under faults, and has etcd's validators judge the history. " +
      'Needs Go.',
  )
  .option('--rounds <count>', 'number of rounds, each with a new cluster', parsePositiveInteger, 10)
  .option('--seconds <seconds>', 'how long to inject random faults in each round', parsePositiveInteger, 30)
  .option('--seed <seed>', "random seed for the first round's faults", parsePositiveInteger, 1)
  .addOption(new Option('--traffic <kind>', 'kind of traffic (default: each in turn)').choices(TRAFFICS))
  .option('--drop-event', 'test a build that drops one watch event, which must fail')
  .addOption(
    new Option('--short', 'two rounds with 4 seconds of random faults, for CI').implies({
      rounds: 2,
      seconds: 4,
    }),
  )
  .parse()
  .opts<Flags>()

let [passed, failed, skipped] = [0, 0, 0]
if (await isInstalled('go', 'version')) await runCampaign(flags)
else {
  console.log('######## SKIPPED: robustness: Go is not installed ########')
  skipped++
}
console.log(`${passed} passed, ${failed} failed, ${skipped} skipped`)
process.exitCode = failed > 0 ? 1 : 0

async function runCampaign({
  rounds,
  seconds,
  seed: firstSeed,
  traffic: only,
  dropEvent,
}: Flags): Promise<void> {
  console.log("Building etcd's validators. The first build takes a few minutes.")
  const checker = join(temporaryDirectory(), 'checker')
  await run('go', ['build', '-buildvcs=false', '-o', checker], {
    cwd: CHECKER_SOURCE,
    timeoutMs: BUILD_TIMEOUT_MS,
  })
  const mutant = await buildMutant(DROP_EVENT)

  const totals: Record<string, number> = {}
  for (let round = 0; round < rounds; round++) {
    const seed = firstSeed + round
    const traffic = only ?? TRAFFICS[(seed - 1) % TRAFFICS.length]!
    console.log(`Round ${round + 1} of ${rounds}: ${traffic} traffic, seed ${seed}`)
    const cli = dropEvent ? mutant : undefined
    const result = await runRound({ checker, cli, traffic, faults: { seed, durationMs: seconds * 1000 } })
    report(`seed ${seed}`, result)
    for (const [name, count] of Object.entries(result.counts)) totals[name] = (totals[name] ?? 0) + count
  }
  console.log(`In total: ${describe(totals)}`)
  if (dropEvent) return
  // A single round may have no write in flight when its leaders fail.
  if (rounds > 1 && !totals['resent writes']) {
    console.log('failed: robustness: coverage: no history has a resent write')
    failed++
  }

  console.log('Deadlines: no put may be applied twice')
  report('deadlines', await runDeadlineRound(checker))

  console.log('Control: a build that ends calls before their deadlines must be rejected')
  const early = await runDeadlineRound(checker, await buildMutant(EARLY_DEADLINE))
  reportControl(early, 'duplicates', /\d+ puts were applied twice/)

  console.log('Control: a build that drops one watch event must be rejected')
  const dropped = await runRound({ checker, cli: mutant, traffic: 'kubernetes', faults: undefined })
  reportControl(dropped, 'watches', /broke (Reliable|Resumable)/)
}

function reportControl(result: RoundResult, check: string, expected: RegExp): void {
  const reason = expected.exec(result.checks[check] ?? '')
  if (reason === null) {
    console.log(`failed: robustness: the check for ${check} missed the control's bug; see ${result.keep()}`)
    failed++
  } else {
    console.log(`  rejected: ${reason[0]}`)
    passed++
  }
}

function report(round: string, result: RoundResult): void {
  console.log(`  ${describe(result.counts)}`)
  const problems = Object.entries(result.checks).filter(([, problem]) => problem !== '')
  for (const [name, problem] of problems)
    console.log(`failed: robustness, ${round}: ${name}: ${problem.slice(0, 1000)}`)
  if (problems.length > 0) console.log(`  The history and logs are in ${result.keep()}`)
  failed += problems.length
  passed += Object.keys(result.checks).length - problems.length
}

function describe(counts: Readonly<Record<string, number>>): string {
  return Object.entries(counts)
    .map(([name, count]) => `${count} ${name}`)
    .join(', ')
}
