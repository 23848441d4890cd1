// BALSA_SWEEP_SEEDS=10 repeats every case with ten seeds.
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { clientAddress } from '../../../campaigns/sim/engine/addresses.ts'
import { outsidePromises, runMicrotasks } from '../../../campaigns/sim/engine/microtasks.ts'
import { Process } from '../../../campaigns/sim/engine/process.ts'
import { Rng } from '../../../campaigns/sim/engine/rng.ts'
import { callOver } from '../../../campaigns/sim/engine/unary.ts'
import { planOf } from '../../../campaigns/sim/plan.ts'
import { type SlowAspect, slowDown } from '../../../campaigns/sim/slow-node.ts'
import { UNTRACKED_PREFIX } from '../../../campaigns/sim/workload/operation.ts'
import { forEtcd } from '../../../campaigns/sim/workload/unary-apis.ts'
import { World } from '../../../campaigns/sim/world.ts'
import { KV_LIMITS } from '../../../src/kv/limits.ts'
import { MIB } from '../../../src/common/units.ts'

const SEEDS = Number(process.env['BALSA_SWEEP_SEEDS'] ?? 1)

const SWEEP: Record<SlowAspect, readonly number[]> = {
  roundTripMs: [50, 400, 900],
  packetLoss: [0.01, 0.05, 0.1, 0.2],
  syncMs: [50, 400, 900],
}

/** A cluster in one data center, with the default timeouts. */
function startWorld(seed: number, nodes: number): World {
  const world = new World({
    ...planOf(seed, { nodes: [nodes], faults: [] }),
    ...{ heartbeatMs: 100, electionMs: 1000, latencyMs: 0.2, syncMs: 1, maxSyncMs: 20 },
    ...{ checkpointIntervalMs: 5000, logTailBytes: MIB, logKeepBytes: MIB, limits: KV_LIMITS },
  })
  for (const node of world.nodes) node.start()
  runMicrotasks()
  world.until(4000)
  return world
}

/** Sends about ten puts per second to these nodes. A put that fails or has not ended counts as endless. */
function medianPutMs(world: World, ids: readonly string[], durationMs: number): number {
  const { events, network, plan } = world
  const rng = Rng.of(plan.seed, `puts at ${events.now}`)
  const dial = network.dialer(new Process('client', events), 6000)
  const durations: number[] = []
  for (const end = events.now + durationMs; events.now < end;) {
    const [i, startedAt] = [durations.push(Infinity) - 1, events.now]
    const { path, request } = forEtcd({
      type: 'put',
      key: `${UNTRACKED_PREFIX}k`,
      value: `${startedAt}-${i}`,
    })
    callOver(dial, clientAddress(ids[i % ids.length]!), path, request, [], {
      succeeded: () => void (durations[i] = events.now - startedAt),
      failed() {},
    })
    world.until(events.now + rng.between(20, 180))
    assert.equal(world.breach, undefined)
  }
  return durations.sort((a, b) => a - b)[durations.length >> 1]!
}

function check(seed: number, nodes: number, role: string, aspect: SlowAspect, amount: number): void {
  const world = startWorld(seed, nodes)
  const { leaders } = world.invariants
  const slow = world.ids.find((id) => (id === world.leader) === (role === 'leader'))!
  const others = world.ids.filter((id) => id !== slow)
  const [normalMs, before] = [medianPutMs(world, others, 3000), leaders.size]
  slowDown(world, slow, aspect, amount)
  medianPutMs(world, others, 15_000)
  const ms = medianPutMs(world, others, 4000)
  assert.ok(normalMs < 10 && ms <= 2 * normalMs, `seed ${seed}: ${ms} ms instead of ${normalMs} ms`)
  assert.ok(leaders.size - before <= Number(role === 'leader'), `seed ${seed}: too many elections`)
}

for (const [nodes, role] of [
  [3, 'leader'],
  [3, 'follower'],
  [5, 'leader'],
] as const) {
  describe(`15 s after a ${role} of ${nodes} voters becomes slow, the median put at the others`, () => {
    for (const [aspect, all] of Object.entries(SWEEP) as [SlowAspect, number[]][]) {
      const isComplete = SEEDS > 1 || (nodes === 3 && role === 'leader')
      for (const amount of isComplete ? all : all.slice(-1)) {
        it(`is within twice normal, with ${aspect} ${amount}`, () =>
          outsidePromises(() => {
            for (let seed = 1; seed <= SEEDS; seed++) check(seed, nodes, role, aspect, amount)
          }))
      }
    }
  })
}
