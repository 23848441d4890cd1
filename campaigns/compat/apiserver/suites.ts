import { resolve } from 'node:path'
import { startBalsa } from '../../../bench/clusters/balsa.ts'
import { CLI } from '../../../bench/command.ts'
import { isInstalled } from '../../../test/support/programs.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { buildPrevious } from '../../release/previous.ts'
import { type Checks, MissingDependencyError, type Suite } from '../suite.ts'
import { clusterOptions, type Fault, FAULTS, FULL, observe } from './faults.ts'
import { CLIENTS, type Observations, RENEWAL } from './load.ts'
import { summaryOf } from './report.ts'
import { apiServerProgram } from './server.ts'

/** A fault must be over for clients before a controller would give up its leadership. */
const RECOVERY_MS = RENEWAL.deadlineMs

export const apiServerFaults: Suite = {
  name: 'kube-faults',
  needs: 'kube-apiserver or micromamba, and strace; 3 minutes',
  isLong: true,
  async run(checks) {
    if (!(await isInstalled('strace', '-V'))) throw new MissingDependencyError('strace is not installed')
    const program = await apiServerProgram()
    for (const fault of FAULTS) {
      await using cluster = await startBalsa(clusterOptions())
      judge(checks, fault, await observe(program, cluster, fault, FULL))
    }
  },
}

export const apiServerUpgrade: Suite = {
  name: 'kube-upgrade',
  needs: 'kube-apiserver or micromamba, and the Git history; 2 minutes',
  isLong: true,
  async run(checks) {
    const program = await apiServerProgram()
    const tree = process.env.PREVIOUS_RELEASE ?? (await buildPrevious(temporaryDirectory()))
    const previous = resolve(tree, 'dist/cli/main.js')
    let installed = previous
    await using cluster = await startBalsa({
      ...clusterOptions(),
      cli: previous,
      launcher: (_id, command) => command.map((word) => (word === previous ? installed : word)),
    })
    installed = CLI
    judge(checks, 'rolling restart', await observe(program, cluster, 'rolling restart', FULL))
  },
}

function judge(checks: Checks, fault: Fault, seen: Observations): void {
  console.log(`${fault}\n${summaryOf(seen)}`)
  const atMost = (claim: string, value: number, limit: number): void =>
    checks.report(`${fault}: ${claim}`, value > limit ? `${Math.round(value)} exceeds ${limit}` : undefined)
  atMost('no write is lost or applied twice', seen.anomalies.length, 0)
  atMost('no watch ends', seen.endedWatches, 0)
  atMost('watches report every write', seen.missingEvents, 0)
  atMost('watches do not stall', seen.maxEventDelayMs, RECOVERY_MS)
  atMost('a controller keeps its Lease', seen.maxRenewalGapMs, RENEWAL.periodMs + RENEWAL.deadlineMs)
  atMost('no request hangs', seen.maxRequestMs, RECOVERY_MS)
  if (fault === 'rolling restart') {
    atMost('no request fails', seen.failures.length, 0)
    atMost('the API server stays ready', seen.failedProbes.length, 0)
  } else {
    // etcd's client does not repeat a write that was in progress at the failed node. One more client renews the Lease.
    atMost('no more requests fail than were in progress', seen.failures.length, (CLIENTS + 1) * seen.faults)
    const late = [...seen.failures, ...seen.failedProbes].filter(({ afterMs }) => afterMs > RECOVERY_MS)
    atMost('requests and probes stop failing', late.length, 0)
  }
}
