// The process of one row. It carries the traffic of its cluster, and its exit ends the calls that never return.
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { startCommands, startStatus } from './clients/commands.ts'
import { startEtcdGo } from './clients/etcd-go.ts'
import { startExample } from './clients/examples.ts'
import { startCalls, startWaiters, startWatches } from './clients/library.ts'
import { IMPAIRMENTS } from './impairments.ts'
import { type Phase, Probes } from './probes.ts'
import { Scene } from './scene.ts'
import { boundOf, type Cell, type Column, isBalanced, type Row } from './table.ts'

/** The examples reconnect within a second. */
const SETTLE_MS = 1500
/** How long a row outlasts the bounds, so that a wait that began late exceeds its bound too. */
const MARGIN_MS = 3000

export interface Assignment {
  readonly row: Row
  readonly dir: string
  readonly basePort: number
}

async function measure({ row, dir, basePort }: Assignment): Promise<Cell[]> {
  const impairment = IMPAIRMENTS[row.impairment]
  const flags = impairment.flags?.[row.system]?.split(' ') ?? []
  const vias = [...new Set(row.columns.map(({ via }) => via))]
  await using scene = await Scene.start(row.system, row.role, vias, { dir, basePort, flags })
  await impairment.prepare?.(scene)
  await scene.startTicking()

  const clients = row.columns.map((column) => ({ column, probes: new Probes() }))
  await scene.entrances.steerTo(scene.victim)
  for (const { column, probes } of clients) await startClient(column, row, scene, probes)
  await scene.entrances.openAll()
  await scene.restoreRole(row.role)
  process.send!('started')
  await sleep(SETTLE_MS)

  for (const { probes } of clients) for (const probe of probes.all) probe.reset()
  await impairment.begin(scene)
  const durationMs = Math.max(...row.columns.map(boundOf)) + MARGIN_MS
  const run = (phase: Phase) =>
    Promise.all(clients.map(({ column, probes }) => probes.run(phase, boundOf(column))))
  await Promise.all([run('impaired'), sleep(durationMs)])
  impairment.confirm?.(scene)
  await run('late')
  await run('reconfiguring')
  for (const node of scene.cluster.nodes) assert.ok(node.isRunning, `${node.id} has exited`)
  return clients.map(({ column, probes }) => ({
    ...column,
    measurements: probes.all.map((probe) => probe.measurement()),
  }))
}

/** Resolves once the client is using the cluster. */
async function startClient({ client, via }: Column, row: Row, scene: Scene, probes: Probes): Promise<void> {
  switch (client) {
    case 'calls':
      return startCalls(scene, via, probes)
    case 'watches':
      return startWatches(scene, via, probes)
    case 'waiters':
      return startWaiters(scene, via, probes)
    case 'commands':
      return startCommands(scene, via, probes)
    case 'status': {
      const { cause, balancedCause = cause } = IMPAIRMENTS[row.impairment]
      return startStatus(scene, via, probes, via === 'direct' ? cause! : balancedCause!)
    }
    case 'etcd-go':
      return startEtcdGo(scene, via, probes)
    default:
      return startExample(scene, via, probes, client)
  }
}

const assignment = JSON.parse(process.argv[2]!) as Assignment

// The library starts at a random endpoint. This makes it the first of up to four, which is the impaired node.
const { random } = Math
if (!isBalanced(assignment.row)) Math.random = () => random() / 4

// Mapping the stack of each error would take CPU time from the relays.
process.setSourceMapsEnabled(false)
// Without a handler, there would be no exit event, which ends the nodes.
for (const event of ['SIGINT', 'SIGTERM', 'disconnect']) process.once(event, () => process.exit(1))
const cells = await measure(assignment)
process.send!(cells, () => process.exit(0))
