import { fork } from 'node:child_process'
import { once } from 'node:events'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import { dialTls } from '../../src/client/access/credentials.ts'
import { type Cluster, keyName } from '../clusters/cluster.ts'
import { PeakMemory, usageOf } from '../processes.ts'
import type { BystanderPut } from './bystander.ts'
import { Crowd } from './crowd.ts'
import { put, type Subject, type Trial, withSubjects } from './subjects.ts'
import { percentilesOf, timed } from './timing.ts'

export const CLIENTS = 10_000

/** Connecting all clients beforehand would double the duration. */
const WARM_UP_CLIENTS = 1000

/** A storm takes all CPUs, so only one cluster runs at a time. */
export async function measureReconnect(trial: Trial): Promise<void> {
  for (const contestant of trial.contestants)
    await withSubjects([contestant], { tls: true }, ([subject]) => storm(subject!, trial))
}

async function storm(subject: Subject, { scaled, report, log }: Trial): Promise<void> {
  const { cluster, label } = subject
  const clients = scaled(CLIENTS)
  const pids = cluster.nodes.map(({ pid }) => pid)
  const cpuMs = (): number => pids.reduce((sum, pid) => sum + usageOf(pid)!.cpuMs, 0)
  using crowd = new Crowd(cluster.endpoints, keyName(0), dialTls(cluster.tls!))
  log(`${label}: warming up`)
  await crowd.reconnect(scaled(WARM_UP_CLIENTS))

  log(`${label}: reconnecting ${clients} clients`)
  using memory = new PeakMemory(() => pids)
  const term = await cluster.term()
  const stopBystander = await startBystander(cluster)
  const cpuMsBefore = cpuMs()
  const seconds = (await crowd.reconnect(clients)).map((ms) => ms / 1000)
  const stormCpuMs = cpuMs() - cpuMsBefore
  const puts = await stopBystander()
  const eventMs = await timed(() => Promise.all([crowd.notified(), put(cluster, cluster.nodes[0]!)]))

  const putMs = puts.map(({ ms }) => ms)
  const [halfSeconds, allSeconds] = percentilesOf(seconds, [50, 100])
  const [medianMs, longestMs] = percentilesOf(putMs, [50, 100])
  const figures = {
    'Until half are watching again (s)': halfSeconds!,
    'Until all are (s)': allSeconds!,
    "The nodes' CPU time per client (ms)": stormCpuMs / clients,
    'Peak memory of a node (MB)': memory.peak().anonymousMb,
    "Another client's median put (ms)": medianMs!,
    'Its longest put (ms)': longestMs!,
    'Failed connections': crowd.failures,
    'Failed puts': puts.filter(({ hasFailed }) => hasFailed).length,
    Elections: (await cluster.term()) - term,
    'Afterward, one event reaches all (ms)': eventMs,
  }
  for (const [row, value] of Object.entries(figures)) report(subject, row, value)
}

/** Resolves once it is connected, to a function that stops it. */
async function startBystander({ endpoints, tls }: Cluster): Promise<() => Promise<BystanderPut[]>> {
  const program = new URL('bystander.ts', import.meta.url)
  const child = fork(program, [endpoints[0]!, JSON.stringify(tls)], { execArgv: RUN_TYPESCRIPT })
  const disconnected = once(child, 'disconnect')
  await Promise.race([once(child, 'message'), disconnected])
  const puts: BystanderPut[] = []
  child.on('message', (message: BystanderPut) => puts.push(message))
  return async () => {
    if (!child.connected) throw new Error('the writing client exited early')
    child.send('stop')
    await disconnected
    return puts
  }
}
