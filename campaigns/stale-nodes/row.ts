// The process of one row: a cluster with one fault, and all clients. Its exit ends the calls that never return.
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaCluster } from '../../bench/clusters/balsa.ts'
import { type Cluster, eventually } from '../../bench/clusters/cluster.ts'
import { startEtcd } from '../../bench/clusters/etcd.ts'
import { ETCD_KV, type NodeProcess } from '../../bench/clusters/node.ts'
import { slowSyncs } from '../../bench/clusters/slow-syncs.ts'
import { until } from '../../test/support/until.ts'
import { Forwarder } from '../compat/forwarder.ts'
import { Probe } from '../impairments/probes.ts'
import { CLIENT_STARTERS, TICK_KEYS } from './clients.ts'
import { type Cell, type ClientName, ENTRANCES, type Entrance, type Fault, type Row } from './table.ts'

/** Longer than every bound, and than a lease. */
const FAULT_MS = 30_000
const OUTAGE_MS = 8000
/** How long clients get to recover after a fault, in milliseconds. */
const RECOVERY_MS = 30_000
/** A client has recovered once none of its calls has waited for longer than this. */
const RECOVERED_MS = 2000
const TICK_MS = 250
const PROBE_MS = 1000

export interface RowAssignment extends Row {
  readonly clients: readonly ClientName[]
  readonly dir: string
  readonly basePort: number
  readonly packages: string
}

/** Each resolves once the fault has ended. */
const FAULTS: Readonly<Record<Fault, (cluster: Cluster, victim: NodeProcess) => Promise<void>>> = {
  async hung(_cluster, victim) {
    await using _hang = await slowSyncs(victim, 10 * FAULT_MS)
    await sleep(FAULT_MS)
  },
  async 'cut-off'({ network }, victim) {
    network.setLinksOf(victim, { isCut: true })
    await sleep(FAULT_MS)
    network.setLinksOf(victim, {})
  },
  async slow(cluster, victim) {
    const endAt = Date.now() + FAULT_MS
    const importing = importKeys(cluster, endAt)
    while (Date.now() < endAt) {
      victim.signal('SIGSTOP')
      await sleep(90)
      victim.signal('SIGCONT')
      await sleep(10)
    }
    await importing
  },
  async 'no-majority'(cluster, victim) {
    const others = cluster.nodes.filter((node) => node !== victim)
    await Promise.all(others.map((node) => node.stop('SIGKILL')))
    await sleep(OUTAGE_MS)
    for (const node of others) cluster.start(node)
  },
}

/** A slow node falls behind only if it has more to do than it can. */
async function importKeys(cluster: Cluster, endAt: number): Promise<void> {
  // etcd accepts no larger transactions.
  const length = cluster.name === 'etcd' ? 128 : 2000
  for (let count = 0; Date.now() < endAt; await sleep(20)) {
    const pair = () => ({ key: Buffer.from(`data/${count++ % 100_000}`), value: Buffer.from('v') })
    await cluster.putMany(Array.from({ length }, pair)).catch(() => {})
  }
}

async function startCluster({ basePort, dir, fault, system }: RowAssignment): Promise<Cluster> {
  const options = { basePort, dir, hasNetwork: fault === 'cut-off' }
  if (system === 'etcd') return startEtcd(options)
  return (await BalsaCluster.create(options)).startAll()
}

async function startTicking({ client }: NodeProcess): Promise<void> {
  const tick = () => {
    const value = Buffer.from(`${Date.now()}`)
    const success = TICK_KEYS.map((key) => ({ requestPut: { key: Buffer.from(key), value } }))
    return client.call(ETCD_KV.Txn!, { success }, 1000)
  }
  await eventually(tick)
  setInterval(() => void tick().catch(() => {}), TICK_MS)
}

/** Like a Kubernetes Service, these refuse new connections while no node is ready. They prefer the first node. */
function followReadiness(services: readonly Forwarder[], nodes: readonly NodeProcess[]): void {
  const isReady = ({ address }: NodeProcess): Promise<boolean> =>
    fetch(`http://${address}/readyz`, { signal: AbortSignal.timeout(3 * PROBE_MS) }).then(
      ({ ok }) => ok,
      () => false,
    )
  const loop = async (): Promise<void> => {
    for (; ; await sleep(PROBE_MS)) {
      const first = nodes[(await Promise.all(nodes.map(isReady))).indexOf(true)]
      for (const service of services) service.targets = first === undefined ? [] : [first.address]
    }
  }
  void loop()
}

async function measure(assignment: RowAssignment): Promise<Cell[]> {
  const { clients, fault, packages, system } = assignment
  const cluster = await startCluster(assignment)
  const leader = await cluster.leader()
  const victim = cluster.nodes.findLast((node) => node !== leader)!
  const nodes = [victim, ...cluster.nodes.filter((node) => node !== victim)]
  await startTicking(leader)

  const start = async (client: ClientName, entrance: Entrance) => {
    const link = entrance === 'all' ? undefined : await Forwarder.start([victim.address])
    const run = {
      client,
      entrance,
      link,
      write: new Probe('write'),
      watch: new Probe('watch'),
      hasLease: true,
      wasWatchBlocked: false,
    }
    const pending = new Set(['write', 'watch'])
    await CLIENT_STARTERS[client]({
      ...{ entrance, packages, name: `${client}-${entrance}` },
      endpoints: (link === undefined ? nodes : [link]).map(({ address }) => address),
      wrote: () => void (pending.delete('write'), run.write.reached(Date.now())),
      saw: (atMs) => void (pending.delete('watch'), run.watch.reached(atMs)),
      lostLease: () => void (run.hasLease = false),
      blockedWatch: () => void (run.wasWatchBlocked = true),
    })
    await until(`${client} to start`, () => pending.size === 0, { timeoutMs: 60_000 })
    return run
  }
  // Starting all at the same time would take the CPU for longer than their timeouts.
  const runs = []
  for (const client of clients)
    runs.push(...(await Promise.all(ENTRANCES.map((each) => start(client, each)))))
  followReadiness(
    runs.flatMap(({ entrance, link }) => (entrance === 'service' ? link! : [])),
    nodes,
  )
  // A node does not close a new connection, and etcd's client has yet to dial the other addresses.
  await sleep(4000)
  assert.notEqual(await cluster.leader(), victim, 'the leadership has moved')

  const probes = runs.flatMap(({ watch, write }) => [watch, write])
  for (const probe of probes) probe.reset()
  const [startedAt, before] = [Date.now(), runs.map(({ link }) => link?.connections ?? 0)]
  await FAULTS[fault](cluster, victim)
  const endAt = Date.now() + RECOVERY_MS
  while (Date.now() < endAt && probes.some((probe) => probe.waitedMs() > RECOVERED_MS)) await sleep(100)
  const seconds = (Date.now() - startedAt) / 1000
  // A lost lease shows at the next renewal.
  await sleep(7000)
  return runs.map(({ client, entrance, hasLease, link, wasWatchBlocked, watch, write }, i) => ({
    ...{ system, fault, client, entrance, hasLease, wasWatchBlocked },
    waitsMs: { write: write.measurement().ms, watch: watch.measurement().ms },
    connectionsPerSecond: ((link?.connections ?? 0) - before[i]!) / seconds,
  }))
}

process.setSourceMapsEnabled(false)
// Without a handler, there would be no exit event, which ends the nodes.
for (const event of ['SIGINT', 'SIGTERM', 'disconnect']) process.once(event, () => process.exit(1))
process.send!(await measure(JSON.parse(process.argv[2]!) as RowAssignment), () => process.exit(0))
