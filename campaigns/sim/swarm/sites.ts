import { NO_BYTES } from '../../../src/wire/encoding/protobuf.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import type { NodeSetup } from '../node.ts'
import { isStopped } from '../recovery/checks/standbys.ts'
import { Cluster } from '../recovery/cluster.ts'
import { runOnLeader } from '../recovery/commands.ts'
import { RecoveryWorld } from '../recovery/world.ts'
import { LOCATION } from '../recovery/target.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'
import { STANDBY_SITE } from './features.ts'

/** The site of the cluster under test, whose nodes are n1, n2 and so on. */
const SITE = 'n'

/** The interval at which a restore point is rebuilt, in milliseconds. */
const CHECK_MS = 4000

/** The largest history limit that is exceeded on purpose. */
const MAX_OVERFLOWN_BYTES = 4096

/**
 * A compaction has to wait for the archive only if history is beyond twice its limit, and the archive is behind the
 * previous timestamp, which is a second old. Small values and a short lag rarely get there, so some runs aim for it.
 */
function overflowsHistory({ history, seed, swarm }: WorldView['plan']): boolean {
  // The response budget that comes with rate limits has no room for large values.
  const isPossible = swarm!.features.has('archive') && !swarm!.features.has('rate-limits')
  return isPossible && history.maxHistoryBytes <= MAX_OVERFLOWN_BYTES && Rng.of(seed, 'overflow').chance(0.8)
}

/** Gives a cluster an archive, a standby or both, with the checks of the recovery simulation. */
export class SwarmSites {
  readonly recovery: RecoveryWorld
  readonly primary: Cluster
  readonly standby: Cluster | undefined
  readonly #world: WorldView
  readonly #process: Process
  readonly #rng: Rng

  constructor(world: WorldView, setup: NodeSetup) {
    const { events, ids, plan } = world
    const { standbyNodes } = plan.swarm!
    const rng = (this.#rng = Rng.of(plan.seed, 'sites'))
    this.#world = world
    this.#process = new Process('operator of the sites', events)
    this.recovery = new RecoveryWorld(world, world.network, {
      ...plan,
      selfRepair: undefined,
      sizes: new Map([
        [SITE, ids.length],
        [STANDBY_SITE, standbyNodes],
      ]),
      epochMs: Date.UTC(2026, 5, 1, 12) - rng.below(plan.troubleMs),
      rate: 0,
      lagMs: Math.max(rng.pick([200, 1000, 5000]), overflowsHistory(plan) ? 5000 : 0),
      keepMs: rng.pick([6000, 86_400_000]),
      isEtcd: false,
      encrypts: false,
      changesMachines: false,
    })
    this.primary = this.recovery.primary = new Cluster(this.recovery, { site: SITE, host: world, setup })
    this.primary.isRunning = true
    this.standby = standbyNodes > 0 ? new Cluster(this.recovery, { site: STANDBY_SITE }) : undefined
  }

  start(): void {
    const world = this.#world
    const tasks = [
      world.plan.swarm!.features.has('archive') && this.#keepArchiving(),
      overflowsHistory(world.plan) && this.#overflowHistory(),
      this.standby && this.#keepFollowing(this.standby.start()),
    ]
    for (const task of tasks) if (task) task.catch((error: unknown) => world.threw(error))
  }

  /** Describes what the archive or the standby is still missing. */
  async lag(): Promise<string | undefined> {
    const { primary, recovery, standby } = this
    const { features } = this.#world.plan.swarm!
    if (features.has('archive') && primary.step!.archiveAndStandby.archive === undefined)
      return 'there is no archive'
    if (standby && (standby.step?.archiveAndStandby.following === undefined || isStopped(standby.step)))
      return 'the standby does not follow'
    return (standby && recovery.standbys.lag(standby)) ?? recovery.archives.lag(primary)
  }

  async #keepArchiving(): Promise<void> {
    const { primary, recovery } = this
    const { keepMs, lagMs } = recovery.plan
    await this.#process.sleep(this.#rng.between(500, 3000))
    while (primary.step?.archiveAndStandby.archive === undefined) {
      await runOnLeader(this.#process, primary, ({ archiving }) =>
        archiving.set({ location: LOCATION, lagMs, keepMs, plaintext: true }),
      )
      await this.#process.sleep(300)
    }
    while (this.#world.isInjectingFaults) {
      await this.#process.sleep(CHECK_MS)
      await recovery.archives.check([primary])
    }
  }

  async #overflowHistory(): Promise<void> {
    const world = this.#world
    const { maxHistoryBytes } = world.plan.history
    const key = Buffer.from(`${UNTRACKED_PREFIX}overflow`)
    for (let number = 1; world.isInjectingFaults; number++) {
      const value = Buffer.from(`overflow ${number}`.padEnd(number % 2 === 1 ? 2 * maxHistoryBytes : 0))
      void world.writeAsRoot({ type: 'put', key, value })
      await this.#process.sleep(500)
    }
  }

  /** A standby that has stopped says to allow a new copy. */
  async #keepFollowing(standby: Cluster): Promise<void> {
    await this.#process.sleep(this.#rng.between(500, 6000))
    for (; ; await this.#process.sleep(500)) {
      const { step } = standby
      if (step === undefined || (step.archiveAndStandby.following !== undefined && !isStopped(step))) continue
      const recopy = isStopped(step)
      this.recovery.standbys.follows(standby, SITE, recopy)
      const request = { source: SITE, prefix: NO_BYTES, promote: false, force: false, recopy }
      await runOnLeader(this.#process, standby, (node) => node.standby.handle(request))
    }
  }
}
