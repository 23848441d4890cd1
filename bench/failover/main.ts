import { spawnSync } from 'node:child_process'
import { tmpdir } from 'node:os'
import { Command } from 'commander'
import { formatted } from '../all/page.ts'
import { canDropPackets, hasOwnNetwork, rerunInOwnNetwork } from '../clusters/packet-loss.ts'
import { checkPrerequisites } from '../etcd/preconditions.ts'
import { listOf, oneOf, wholeNumber } from '../option-parsers.ts'
import { formatNumber } from '../statistics.ts'
import { type FaultResult, measureFaults } from './faults.ts'
import { buildGoClient } from './go-client.ts'
import { missesOfCase, missesOfFault } from './goals.ts'
import { measureSweep, SWEEP, type SweepResult } from './sweep.ts'
import { type System, SYSTEMS } from './systems.ts'
import { faultsTable, sweepTable } from './tables.ts'

const PARTS = ['faults', 'sweep'] as const

interface Options {
  readonly parts: readonly (typeof PARTS)[number][]
  readonly systems: readonly System[]
  readonly faults: number
  readonly only?: readonly string[]
  readonly parallel: number
  readonly latencyCheck: boolean
  readonly json?: boolean
}

const program = new Command('npm run bench -- failover')
  .description(
    'Compare Balsa with etcd ($ETCD) when a node fails or is slow. Exits with 1 if Balsa misses a goal.\n\n' +
      "faults: while the leader is killed, paused or partitioned, etcd's Go client at the other nodes sees no error, " +
      'no write lost or applied twice, and no call longer than the election plus a second.\n\n' +
      'sweep: 15 s after the links or the disk of one node become slow, the median put at the others is within twice normal.',
  )
  .option('--parts <list>', 'parts to run', listOf(oneOf(PARTS)), [...PARTS])
  .option('--systems <list>', 'systems to measure', listOf(oneOf(SYSTEMS)), [...SYSTEMS])
  .option('--faults <n>', 'number of faults', wholeNumber, 100)
  .option(
    '--only <texts...>',
    'run only the cases of the sweep whose name contains one of these, in this order',
  )
  .option('--parallel <n>', 'number of faults or cases at a time, each in its own cluster', wholeNumber, 4)
  .option('--no-latency-check', 'judge only by errors and by lost or duplicated writes')
  .option('--json', 'print one JSON object per fault or case instead of the tables')
  .parse()

const options = program.opts<Options>()
const cases = [
  ...new Set((options.only ?? ['']).flatMap((text) => SWEEP.filter(({ name }) => name.includes(text)))),
]

// The nodes are killed on exit, which a signal would otherwise skip.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))

if (hasOwnNetwork()) process.exitCode = await measure()
else {
  const problem = await findProblem()
  if (problem !== undefined) program.error(problem, { exitCode: 2 })
  // The build may download modules, so it cannot run in the sweep's network.
  if (options.parts.includes('faults')) buildGoClient()
  process.exitCode = options.parts.includes('sweep') ? rerunInOwnNetwork() : await measure()
}

async function findProblem(): Promise<string | undefined> {
  const { parts, systems, faults, parallel } = options
  if (faults === 0 || parallel === 0) return '--faults and --parallel must be at least 1.'
  if (cases.length === 0)
    return `No case matches --only. The cases are:\n${SWEEP.map(({ name }) => name).join('\n')}`
  if (process.platform !== 'linux') return 'This benchmark requires Linux.'
  if (parts.includes('faults') && spawnSync('go', ['version']).status !== 0)
    return 'The faults require Go. Install it, or use --parts sweep.'
  if (parts.includes('sweep') && (spawnSync('strace', ['-V']).status !== 0 || !canDropPackets()))
    return 'The sweep requires strace, ip, iptables and permission to run `unshare --map-root-user --net`. Provide them, or use --parts faults.'
  return systems.includes('etcd') ? checkPrerequisites(tmpdir(), ['etcd']) : undefined
}

/** Returns the exit code. */
async function measure(): Promise<number> {
  const { parts, parallel, latencyCheck, json } = options
  const faults: FaultResult[] = []
  const sweep: SweepResult[] = []
  for (const system of new Set(options.systems)) {
    if (parts.includes('faults'))
      await measureFaults(system, options.faults, parallel, (result) => {
        faults.push(result)
        printProgress(result, `${result.fault}: ${result.failures.length} of ${result.calls} calls failed`)
      })
    if (parts.includes('sweep'))
      await measureSweep(system, cases, parallel, (result) => {
        sweep.push(result)
        printProgress(result, `${result.name}: ${formatNumber(result.medianMs)} ms`)
      })
  }
  if (!json && faults.length > 0) console.log(await formatted(faultsTable(faults), 'faults.md'))
  if (!json && sweep.length > 0) console.log(await formatted(sweepTable(sweep), 'sweep.md'))

  const misses = [...faults, ...(latencyCheck ? sweep : [])]
    .filter(({ system }) => system === 'balsa')
    .map((result) => ('fault' in result ? missesOfFault(result, latencyCheck) : missesOfCase(result)))
  for (const miss of misses.flat()) console.error(`Balsa missed a goal: ${miss}`)
  const failed = misses.filter(({ length }) => length > 0).length
  if (!json && misses.length > 0) console.log(`${misses.length - failed} passed, ${failed} failed, 0 skipped`)
  return failed > 0 ? 1 : 0
}

function printProgress(result: FaultResult | SweepResult, summary: string): void {
  if (options.json) console.log(JSON.stringify(result))
  else console.error(`${result.system}: ${summary}`)
}
