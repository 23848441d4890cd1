import { outsidePromises, runMicrotasks } from '../engine/microtasks.ts'
import type { RunResult } from '../run.ts'
import type { TraceLine } from '../trace.ts'
import type { Cluster } from './cluster.ts'
import { ClockJumps } from './clock-jumps.ts'
import { isVoter } from './machines.ts'
import { Operator } from './operator.ts'
import type { RecoveryPlan } from './plan.ts'
import { RecoveryWorld } from './world.ts'
import { Network } from '../engine/network.ts'
import { Rng } from '../engine/rng.ts'
import { Stage } from '../stage.ts'
import { coverageOf } from '../coverage.ts'

/** The interval at which a restore point of each active archive is rebuilt, in milliseconds. */
const CHECK_MS = 3000

/**
 * After the faults end, the time allowed for the operator to finish, and again for archives and standbys to catch up,
 * in milliseconds.
 */
const RECOVERY_MS = 40_000

/** Runs a recovery plan to completion or to the first violation. */
export function runRecovery(plan: RecoveryPlan, write?: (line: TraceLine) => void): Promise<RunResult> {
  return outsidePromises(() => {
    const startedAt = performance.now()
    const stage = new Stage(write)
    const network = new Network(stage.events, Rng.of(plan.seed, 'network'), plan.latencyMs, {
      delivered: (from, to, frame) => stage.trace.frame(from, to, frame),
      lost: (from, to, frame) => stage.trace.lost(from, to, frame),
    })
    const world = new RecoveryWorld(stage, network, plan)
    const operator = new Operator(world)
    /** Starts a task and returns a function that reports whether it has finished. */
    const startTask = (task: Promise<void>): (() => boolean) => {
      let isDone = false
      task.then(
        () => (isDone = true),
        (error) => world.threw(error),
      )
      runMicrotasks()
      return () => isDone
    }

    stage.schedule(plan.faults, ({ minNodes }, rng) => {
      const clusters = world.running.filter(({ ids }) => ids.length >= minNodes)
      return clusters.length === 0 ? undefined : rng.pick(clusters)
    })
    const hasFinished = startTask(operator.work())
    for (let at = CHECK_MS; at < plan.troubleMs; at += CHECK_MS)
      world.events.schedule(
        at,
        () => void world.archives.check(world.running).catch((error) => world.threw(error)),
      )
    stage.until(plan.troubleMs)

    stage.endFaults()
    for (const { nodes } of world.running) for (const node of nodes) node.heal()
    runMicrotasks()
    if (!stage.until(world.events.now + RECOVERY_MS, hasFinished))
      world.broken('liveness', `the operator's last action did not finish within ${RECOVERY_MS} ms`)
    if (!stage.until(world.events.now + 2 * RECOVERY_MS, startTask(expectCatchUp(world, operator))))
      world.broken('liveness', `the final checks did not finish within ${2 * RECOVERY_MS} ms`)
    if (!stage.until(world.events.now + 3 * RECOVERY_MS, startTask(new ClockJumps(world).run())))
      world.broken('liveness', `the clock jumps did not finish within ${3 * RECOVERY_MS} ms`)
    return resultOf(stage, world, performance.now() - startedAt)
  })
}

/** Once writes stop, every node, archive and standby must catch up. */
async function expectCatchUp(world: RecoveryWorld, { process }: Operator): Promise<void> {
  const { archives, events, standbys } = world
  const lagOf = async (cluster: Cluster): Promise<string | undefined> => {
    const { leader, step } = cluster
    if (leader?.replica?.machine.applied.term !== (leader?.replica?.status.term ?? -1))
      return 'it has no leader'
    const outside = cluster.nodes.find((node) => !isVoter(node))
    if (outside !== undefined) return `${outside.id} does not serve as a voter`
    return step!.isIdentified ? (standbys.lag(cluster) ?? archives.lag(cluster)) : 'it has no identity'
  }
  for (const application of [...world.applications]) application.kill()
  const deadline = events.now + RECOVERY_MS
  for (const cluster of world.running) {
    for (let lag; cluster.isRunning && (lag = await lagOf(cluster)) !== undefined; await process.sleep(500))
      if (events.now > deadline) return cluster.broken('liveness', `after ${RECOVERY_MS} ms, ${lag}`)
  }
  for (const { nodes, times } of world.running)
    for (const { replica } of nodes) if (replica !== undefined) times.check(replica.machine)
  await archives.check(world.clusters)
}

function resultOf(stage: Stage, { counts, plan }: RecoveryWorld, realMs: number): RunResult {
  const { breach, trace, events, faults } = stage
  return {
    ...NOT_COUNTED,
    ...coverageOf(stage, plan),
    seed: plan.seed,
    breach,
    traceHash: trace.hash,
    events: events.count,
    simulatedMs: events.now,
    realMs,
    nodes: plan.nodes,
    faults: Object.fromEntries(faults),
    recovery: Object.fromEntries(counts),
  }
}

/** Counters that only the single-cluster simulation uses. */
const NOT_COUNTED = Object.freeze({
  ...{ outcomes: {}, cleaning: {}, watches: {}, turns: {}, fastWrites: {}, requests: {}, transitions: {} },
  ...{ leaders: 0, committed: 0, checks: 0, history: [] },
})
