import { Timeline } from '../../../src/backup/archive/reader/timeline.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { ROOT } from '../../../src/kv/access/access-control.ts'
import { commandOf, NO_SESSION } from '../../../src/wire/unary/header.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import type { Cluster } from './cluster.ts'
import { runOnLeader } from './commands.ts'
import { LOCATION } from './target.ts'
import type { RecoveryWorld } from './world.ts'

/** Only runs with this retention get jumps: it outlasts each of them, and passes several times in a run. */
const KEEP_MS = 6000
const LAG_MS = 100
const MAX_JUMP_DURATION_MS = 4000
const JUMPS = 2
const JUMP_SIZES_MS = [60_000, 2 * 3_600_000, 3 * 86_400_000, 365 * 86_400_000]
const STEADY_SKEWS_MS = JUMP_SIZES_MS.slice(1)
const WRITE_MS = 500

/** The manual's precision of a time, and the time that a change may take to reach the archive. */
const SLACK_MS = 2500

/** Time for a restarted node to believe its clock, and for a base to be written and to grow old. */
const SETTLE_MS = 4 * KEEP_MS

/**
 * After everything else, makes the wall clocks of the primary wrong for a few seconds at a time, while a user writes
 * and keeps asking the archive for recent moments. It compares the results with the real time of each write. Finally,
 * one node's clock stays ahead.
 */
export class ClockJumps {
  readonly #world: RecoveryWorld
  readonly #cluster: Cluster
  readonly #process: Process
  readonly #rng: Rng
  /** The cluster's revision at real times, oldest first. */
  readonly #seen: { readonly atMs: number; readonly revision: number }[] = []
  /** The real times in which a clock was wrong. */
  readonly #jumps: { readonly fromMs: number; readonly toMs: number }[] = []

  constructor(world: RecoveryWorld) {
    this.#world = world
    this.#cluster = world.primary
    this.#process = new Process('user of the archive', world.events)
    this.#rng = Rng.of(world.plan.seed, 'clock jumps')
  }

  async run(): Promise<void> {
    const [world, cluster] = [this.#world, this.#cluster]
    const { encrypts, keepMs } = world.plan
    // Runs with encryption also damage objects, which stops retention.
    if (keepMs !== KEEP_MS || encrypts || cluster.step?.archiveAndStandby.archive === undefined) return
    for (const other of world.running) if (other !== cluster) other.destroy()
    // An earlier command that the operator gave up on may take effect late, and undo this one.
    for (let tries = 0; tries === 0 || (tries < 3 && this.#lagMs !== LAG_MS); tries++) {
      await runOnLeader(this.#process, cluster, ({ archiving }) =>
        archiving.set({ location: LOCATION, lagMs: LAG_MS, keepMs }),
      )
      await this.#work(KEEP_MS)
    }
    for (let i = 0; i < JUMPS; i++) await this.#jump()
    await this.#expectRetention(SETTLE_MS - KEEP_MS)
    if (cluster.nodes.length >= 3) await this.#stayAhead()
  }

  /** A follower's clock is far ahead for so long that it looks steady, and then that node leads. */
  async #stayAhead(): Promise<void> {
    const cluster = this.#cluster
    const node = this.#rng.pick(cluster.nodes.filter((each) => each !== cluster.leader))
    node.skewWallClock(this.#rng.pick(STEADY_SKEWS_MS))
    await this.#work(2 * KEEP_MS)
    const warned = cluster.nodes.filter(({ conditions }) => conditions.some(({ kind }) => kind === 'clock'))
    if (warned.length !== 1 || warned[0] !== node)
      this.#broken(
        `the clock of ${node.id} is ahead, but the status names [${warned.map(({ id }) => id).join()}]`,
      )
    this.#jumps.push({ fromMs: this.#nowMs, toMs: Infinity })
    cluster.leader?.transferLeadership(node.id)
    await this.#expectRetention(SETTLE_MS)
    if (cluster.leader === node) this.#world.count('clocks: steadily ahead at the leader')
  }

  async #expectRetention(withinMs: number): Promise<void> {
    const { revision } = this.#cluster
    await this.#work(withinMs)
    const { bases } = (await this.#timeline()).catalog
    if (bases.at(-1)!.revision <= revision) this.#broken('no base was written after the last jump')
    else if (bases[0]!.revision <= revision) this.#broken(`${bases[0]!.name} is never deleted`)
  }

  async #jump(): Promise<void> {
    const [cluster, rng] = [this.#cluster, this.#rng]
    const direction = rng.chance(0.7) ? 1 : -1
    const skewMs = direction * rng.pick(JUMP_SIZES_MS)
    const durationMs = rng.between(300, MAX_JUMP_DURATION_MS)
    const nodes = rng.chance(0.3) ? cluster.nodes : [cluster.leader ?? rng.pick(cluster.nodes)]
    this.#jumps.push({ fromMs: this.#nowMs, toMs: this.#nowMs + durationMs })
    for (const node of nodes) node.skewWallClock(skewMs)
    cluster.events.after(durationMs, () => nodes.forEach((node) => node.skewWallClock(0)))
    const occasion = rng.pick(['while running', 'while running', 'at a start', 'at a change of leader'])
    if (occasion === 'at a start') for (const node of nodes) if (node.crash(false)) node.start()
    if (occasion === 'at a change of leader') cluster.leader?.transferLeadership(cluster.anyNode(rng))
    this.#world.count(`clocks: ${direction > 0 ? 'ahead' : 'behind'} ${occasion}`)
    await this.#work(durationMs + KEEP_MS + WRITE_MS)
  }

  async #work(durationMs: number): Promise<void> {
    for (const endMs = this.#nowMs + durationMs; this.#nowMs < endMs;) {
      const put = { type: 'put', key: Buffer.from('clock'), value: Buffer.from(`${this.#nowMs}`) } as const
      void runOnLeader(this.#process, this.#cluster, async ({ replica }) =>
        replica.store.write(commandOf(NO_SESSION, put), { user: ROOT, succeed() {}, fail() {} }),
      )
      await this.#process.sleep(WRITE_MS)
      this.#seen.push({ atMs: this.#nowMs, revision: this.#cluster.revision })
      await this.#check(Math.round(this.#nowMs - this.#rng.between(SLACK_MS, KEEP_MS - WRITE_MS)))
    }
  }

  /** A moment within the retention period must be restorable, and its time must lead to it or come with a warning. */
  async #check(atMs: number): Promise<void> {
    const world = this.#world
    const earliest = this.#seen.findLast((each) => each.atMs <= atMs - SLACK_MS)?.revision
    // Recorded times are rounded down, so a time includes its whole millisecond.
    const latest = this.#seen.find((each) => each.atMs >= atMs + 1)?.revision
    if (earliest === undefined || latest === undefined) return
    const timeline = await this.#timeline()
    const oldest = timeline.catalog.bases[0]!.revision
    if (oldest > latest) return this.#broken(`revision ${latest} from ${atMs} was deleted; ${oldest} is left`)
    if (world.excuse('the archive is late', timeline.end.revision <= latest)) return
    world.checked('restoring by time')
    const isNearJump = this.#jumps.some(
      ({ fromMs, toMs }) => fromMs - SLACK_MS < atMs && atMs < toMs + SLACK_MS,
    )
    try {
      const { revision, doubtful } = await timeline.atTime(atMs)
      this.#world.count(`clocks: times found ${doubtful ? 'with' : 'without'} a warning`)
      if (
        (revision < earliest || revision > latest) &&
        !(doubtful && world.excuse('a clock was wrong at that time', isNearJump))
      )
        this.#broken(
          `at ${atMs}, it was at revision ${earliest} to ${latest}, but the archive says ${revision}`,
        )
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
      if (!world.excuse('a clock was wrong at that time', isNearJump))
        this.#broken(`${atMs} is refused: ${error.message}`)
    }
  }

  get #lagMs(): number | undefined {
    return this.#cluster.step?.archiveAndStandby.archive?.lagMs
  }

  get #nowMs(): number {
    const { epochMs, now } = this.#world.events
    return epochMs + now
  }

  #timeline(): Promise<Timeline> {
    const { folder } = this.#cluster.step!.archiveAndStandby.archive!
    return Timeline.of(this.#world.target.archive(folder), String, this.#nowMs)
  }

  #broken(what: string): void {
    this.#cluster.broken('clocks', what)
  }
}
