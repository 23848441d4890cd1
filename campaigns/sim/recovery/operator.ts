import { openRestorePoint } from '../../../src/backup/archive/reader/rebuild.ts'
import { ROOT } from '../../../src/kv/access/access-control.ts'
import { OLDEST_LEVEL } from '../../../src/kv/feature-level.ts'
import type { StateMachine } from '../../../src/kv/types.ts'
import { encodeBackup } from '../../../src/backup/content.ts'
import { type RestoreOptions, restoreBackup } from '../../../src/backup/restore.ts'
import { examine } from '../../../src/storage/recovery/examination.ts'
import { makeNewCluster } from '../../../src/storage/recovery/new-cluster.ts'
import type { FollowRequest } from '../../../src/wire/recovery/follow.ts'
import { Rng } from '../engine/rng.ts'
import type { DiskImage } from '../engine/disk.ts'
import { Process } from '../engine/process.ts'
import { Application, PREFIX } from './application.ts'
import type { KeyChange } from './checks/encryption.ts'
import { isStopped } from './checks/standbys.ts'
import { Cluster } from './cluster.ts'
import { pastStateOf, stateOf } from './history.ts'
import { Machines, type Restore } from './machines.ts'
import type { Services } from './node.ts'
import { SITES } from './settings.ts'
import { LOCATION, NO_COMPRESSION } from './target.ts'
import type { Step, ClusterView } from './views.ts'
import type { RecoveryWorld } from './world.ts'
import { runOnLeader } from './commands.ts'

/** A backup, or a restore point in an archive. */
interface Origin {
  readonly kind: string
  readonly cluster: ClusterView
  readonly revision: number
  /** The last revision of the archive. */
  readonly reached?: number | undefined
  /** See `History.mismatch`. */
  readonly mustBeLast: boolean
  read(): Pick<RestoreOptions, 'changes' | 'name' | 'source'>
}

/** The disks of a cluster at one instant. */
interface Images {
  readonly cluster: Cluster
  readonly step: Step
  readonly states: number
  readonly disks: readonly DiskImage[]
}

/** A simulated operator that keeps setting up standbys, failing over and restoring, one action at a time. */
export class Operator {
  readonly process: Process
  readonly #world: RecoveryWorld
  readonly #rng: Rng
  readonly #keyRng: Rng
  readonly #passwordRng: Rng
  readonly #machines: Machines
  #standby: Cluster | undefined
  /** The site of the primary before the last promotion. */
  #failedOverFrom: string | undefined
  #backup: Origin | undefined
  #restored: { readonly origin: Origin; readonly site: string } | undefined
  #images: Images | undefined

  constructor(world: RecoveryWorld) {
    this.#world = world
    this.process = new Process('operator', world.events)
    this.#rng = Rng.of(world.plan.seed, 'operator')
    this.#keyRng = Rng.of(world.plan.seed, 'keys')
    this.#passwordRng = Rng.of(world.plan.seed, 'passwords')
    this.#machines = new Machines(world, this.process)
  }

  /** Resolves once the faults have ended and the last action is complete. */
  async work(): Promise<void> {
    const rng = this.#rng
    this.#switchTo(this.#found(SITES[0]!))
    if (this.#world.plan.encrypts) this.#manageKeys().catch((error) => this.#world.threw(error))
    const pauseMs = rng.pick([2000, 4000, 8000])
    for (;;) {
      await this.process.sleep(rng.between(500, 500 + pauseMs))
      if (!this.#world.isInjectingFaults) return
      const [, action] = rng.weighted(this.#actions(), ([weight]) => weight || 0)
      await action()
    }
  }

  /** The possible actions, with their weights. */
  #actions(): [weight: number | false, move: () => unknown][] {
    const { primary } = this.#world
    const standby = this.#standby?.step
    const following = standby?.archiveAndStandby.following
    const isEtcd = this.#world.isEtcd(primary.site)
    const hasData = primary.revision > 1
    const hasStopped = standby !== undefined && isStopped(standby)
    return [
      [this.#standby === undefined && 20, () => this.#addStandby()],
      [following !== undefined && (hasStopped ? 8 : isEtcd ? 1 : 5), () => this.#promote()],
      [
        following !== undefined && (hasStopped || following.source !== primary.site) && 8,
        () => this.#repoint(),
      ],
      [!isEtcd && 2, () => this.#takeBackup()],
      [!isEtcd && 3, () => this.#restoreAny()],
      [this.#restored !== undefined && 2, () => this.#restore(this.#restored!.origin, this.#restored!.site)],
      [hasData && !isEtcd && 1.5, () => this.#forceNewCluster()],
      [following !== undefined && 1.5, () => this.#recreate()],
      [
        hasData && isEtcd && 5,
        () => (this.#images?.cluster === primary ? this.#rewind() : this.#takeImages()),
      ],
      [!isEtcd && this.#machines.isComplete(primary) && 20, () => this.#machines.replace(primary)],
      [2, () => {}],
    ]
  }

  // ---- encryption ----

  /** Runs alongside the other actions. It does not wait for responses, like several people who work independently. */
  async #manageKeys(): Promise<void> {
    const [world, rng] = [this.#world, this.#keyRng]
    const pauseMs = rng.pick([1000, 3000, 6000])
    for (;;) {
      await this.process.sleep(rng.exponential(pauseMs))
      if (!world.isInjectingFaults) return
      const clusters = world.running.filter(({ step }) => step?.archiveAndStandby.archive !== undefined)
      if (clusters.length === 0) continue
      const cluster = rng.pick(clusters)
      for (let commands = rng.pick([1, 1, 2, 12]); commands > 0; commands--) {
        const change = rng.pick<KeyChange>([
          'new key',
          'new key',
          'two new keys',
          'keep',
          'keep',
          'plaintext',
        ])
        const request = world.encryption.request(change, rng.pick([200, 400, 1000]))
        world.trace.note('operator', () => `${cluster.label}: ${change} [${request.recipients?.join()}]`)
        void runOnLeader(this.process, cluster, ({ archiving }) => archiving.set(request))
        await this.process.sleep(rng.exponential(5))
      }
    }
  }

  // ---- standbys ----

  #addStandby(): void {
    const world = this.#world
    const failback = this.#freeSites().find((site) => site === this.#failedOverFrom && this.#rng.chance(0.7))
    const site = failback ?? this.#freeSites()[0]
    if (site === undefined) return
    const standby = (this.#standby = this.#found(site))
    const prefix = Buffer.from(this.#rng.chance(0.4) ? PREFIX : '')
    this.#record(`follow ${prefix.length > 0 ? 'a prefix' : 'everything'}`, standby)
    if (failback !== undefined) this.#record('fail back under the old name', standby)
    const follow = ({ standby: service }: Services): Promise<unknown> => {
      world.standbys.follows(standby, world.primary.site, false)
      return service.handle({ ...EMPTY_REQUEST, source: world.primary.site, prefix })
    }
    this.#retryUntil(
      standby,
      follow,
      ({ archiveAndStandby }) => archiveAndStandby.following !== undefined || standby.revision > 1,
    )
      .then(() => this.#startArchive(standby))
      .catch((error) => world.threw(error))
  }

  /** Points the standby at the primary. If it has stopped, allows a new copy. */
  async #repoint(): Promise<void> {
    const { primary, standbys } = this.#world
    const standby = this.#standby!
    const recopy = isStopped(standby.step!)
    const { prefix } = standby.step!.archiveAndStandby.following!
    this.#record(recopy ? 'ask for a new copy' : 'change the source', standby)
    standbys.follows(standby, primary.site, recopy)
    await runOnLeader(this.process, standby, (node) =>
      node.standby.handle({ ...EMPTY_REQUEST, source: primary.site, prefix, recopy }),
    )
  }

  async #promote(): Promise<void> {
    const standby = this.#standby!
    const { primary, lineages } = this.#world
    // Its initial copy is still in progress.
    if (standby.revision === 1) return
    this.#record('promote', standby)
    if (this.#rng.chance(0.4)) primary.destroy()
    lineages.recordSuccessor(standby, standby.revision)
    let attempts = 0
    await this.#retryUntil(
      standby,
      (node) => node.standby.handle({ ...EMPTY_REQUEST, promote: true, force: ++attempts > 5 }),
      ({ archiveAndStandby }) => archiveAndStandby.following === undefined,
    )
    this.#standby = undefined
    this.#failedOverFrom = primary.site
    this.#switchTo(standby)
  }

  // ---- restores ----

  async #takeBackup(): Promise<void> {
    const cluster = this.#rng.pick(this.#world.running)
    if (this.#world.isEtcd(cluster.site)) return
    await runOnLeader(this.process, cluster, async ({ replica, author, process }) => {
      // A new cluster has nothing to back up yet, and a restore from its level would not take revisions from the clock.
      if (replica.machine.featureLevel < OLDEST_LEVEL) return
      const snapshot = await replica.snapshot(0)
      async function* chunks(): AsyncGenerator<Uint8Array> {
        for await (const { bytes } of snapshot.chunks()) yield bytes
      }
      const head = { ...author, meta: snapshot.meta.encoded, estimatedBytes: 0 }
      const createdAt = new Date(process.clock.timeOfDay())
      const encoded: Uint8Array[] = []
      for await (const chunk of encodeBackup({ head, chunks: chunks(), createdAt })) encoded.push(chunk)
      await snapshot.close()
      const read = () => ({ name: 'backup', source: NO_COMPRESSION.gunzip(encoded) })
      this.#backup = { kind: 'a backup', cluster, revision: snapshot.meta.revision, mustBeLast: false, read }
    })
  }

  async #restoreAny(): Promise<void> {
    const { archives, primary } = this.#world
    const sample = this.#backup && this.#rng.chance(0.5) ? undefined : await archives.sample(this.#rng)
    const origin = sample
      ? {
          ...sample,
          kind: 'an archive',
          revision: sample.restorePoint.revision,
          reached: sample.restorePoint.reached,
          read: () => openRestorePoint(sample.archive, sample.restorePoint, () => {}),
        }
      : this.#backup
    if (origin !== undefined)
      await this.#restore(origin, this.#rng.pick([primary.site, ...this.#freeSites()]))
  }

  /** Restores each node separately, as `balsa restore --node` does. */
  async #restore(origin: Origin, site: string): Promise<void> {
    if (site === this.#standby?.site) return
    const { revision, mustBeLast } = origin
    const name = `${origin.cluster.name}-r`
    const onLoad = (machine: StateMachine): void => {
      this.#checkPassword(cluster, machine, rootPassword)
      this.#inheritTimes(cluster, origin.cluster, machine, revision)
      const mismatch = origin.cluster.history.mismatch(stateOf(machine), revision, mustBeLast)
      if (mismatch !== undefined) cluster.broken('restores', `at revision ${revision}, ${mismatch}`)
    }
    const isRepeat = this.#world.clusters.some((other) => other.site === site && other.name === name)
    const cluster: Cluster = new Cluster(this.#world, { site, name, onLoad })
    this.#record(`restore ${origin.kind}`, cluster)
    if (isRepeat) this.#record('restore twice under one name', cluster)
    // A reset adds a missing root user, which the history would report as a difference.
    const hasRoot = origin.cluster.history.at(revision).every(({ rights }) => rights.includes(`${ROOT}(`))
    const rootPassword = hasRoot && cluster.ids.length === 1 ? this.#pickPassword(cluster) : undefined
    this.#inherit(cluster, origin.cluster, revision, origin.reached)
    const restore: Restore = ({ id, disk }) =>
      restoreBackup({
        ...origin.read(),
        clock: this.process.clock,
        nameOf: () => name,
        rootPassword,
        members: cluster.ids,
        nodes: [{ id, directory: id }],
        openDisk: async () => disk.mount(this.process),
        ...this.#randomness,
      })
    const missed = await this.#machines.restore(cluster, restore)
    this.#restored = { origin, site }
    this.#switchTo(this.#start(cluster))
    await this.#machines.finishRestore(cluster, missed, restore)
  }

  async #forceNewCluster(): Promise<void> {
    const old = this.#world.primary
    const survivor = this.#rng.pick(old.nodes)
    const { revision = 0, archiveAndStandby } = survivor.replica?.machine ?? {}
    if (revision <= 1) return
    old.destroy()
    const onLoad = (machine: StateMachine): void => {
      const { lastRevision } = machine.lineage.ancestors.at(-1)!
      if (lastRevision < revision) cluster.broken('restores', `revisions after ${lastRevision} were lost`)
      this.#checkPassword(cluster, machine, rootPassword)
      if (archiveAndStandby?.archive !== undefined && machine.archiveAndStandby.archive === undefined)
        cluster.broken('archives', 'forced recovery turned off archiving')
      this.#world.encryption.recovered(cluster, archiveAndStandby?.archive, machine.archiveAndStandby.archive)
      this.#inheritTimes(cluster, old, machine, revision)
      // The survivor's log may end with entries that were never committed, and so were never recorded.
      const passed = machine.lineage.ordinal(lastRevision) - machine.lineage.ordinal(revision)
      for (let i = passed - 1; i >= 0; i--) {
        const state = pastStateOf(
          machine,
          machine.lineage.revisionOf(machine.lineage.ordinal(lastRevision) - i),
        )
        if (state !== undefined) cluster.history.add(state)
      }
      cluster.history.inherited = { from: old.history, upTo: lastRevision }
    }
    const cluster: Cluster = new Cluster(this.#world, {
      site: old.site,
      name: old.name,
      ids: this.#machines.recoveredIds(old, survivor.id),
      onLoad,
    })
    this.#record('force a new cluster', cluster)
    const rootPassword = this.#pickPassword(cluster)
    this.#inherit(cluster, old, revision)
    const { disk } = cluster.node(survivor.id)
    disk.restore(survivor.disk.image())
    const mounted = disk.mount(this.process)
    const found = await examine(mounted, this.process.clock)
    if (found.damage !== undefined) throw found.damage.error
    await makeNewCluster(
      mounted,
      this.process.clock,
      { identity: found.identity!, log: found.log!, rootPassword },
      this.#randomness,
    )
    await found.close()
    this.#machines.regrow(cluster, old, survivor.id)
    this.#switchTo(this.#start(cluster))
  }

  /** Sometimes returns a new password hash for root. Nobody logs in, so any bytes will do. */
  #pickPassword(cluster: Cluster): Uint8Array | undefined {
    if (!this.#passwordRng.chance(0.4)) return undefined
    this.#record("reset root's password", cluster)
    return this.#passwordRng.bytes(50)
  }

  #checkPassword(cluster: Cluster, { accessControl }: StateMachine, expected: Uint8Array | undefined): void {
    if (
      expected !== undefined &&
      !Buffer.from(expected).equals(accessControl.user(ROOT)?.password ?? Buffer.of())
    )
      cluster.broken('restores', "root's password was not reset")
  }

  #inherit(cluster: Cluster, parent: ClusterView, upTo: number, known = upTo): void {
    cluster.parents.add(parent)
    cluster.history.inherited = { from: parent.history, upTo }
    this.#world.lineages.recordSuccessor(cluster, known)
  }

  #inheritTimes(cluster: Cluster, { times }: ClusterView, machine: StateMachine, upTo: number): void {
    if (cluster.times.inherit(times, machine, times.revisionsUpTo(upTo)) > 0)
      this.#world.count('restores: times kept')
  }

  get #randomness(): { pickIncarnation: () => number; randomBytes: (count: number) => Uint8Array } {
    return {
      pickIncarnation: () => 1 + this.#rng.below(2 ** 31),
      randomBytes: (count) => this.#rng.bytes(count),
    }
  }

  // ---- sources that roll back ----

  #recreate(): void {
    const { site, name } = this.#world.primary
    const cluster = new Cluster(this.#world, { site, name })
    this.#record('wipe and found again', cluster)
    this.#rollBackTo(cluster)
  }

  #takeImages(): void {
    const cluster = this.#world.primary
    const disks = cluster.nodes.map(({ disk }) => disk.image())
    this.#images = { cluster, step: cluster.step!, states: cluster.history.states.length, disks }
  }

  /** Restores older images to all disks, like an etcd restore without `--bump-revision`. */
  #rewind(): void {
    const { cluster: old, step, states, disks } = this.#images!
    const cluster = new Cluster(this.#world, { site: old.site })
    this.#record('rewind etcd', cluster)
    cluster.step = step
    cluster.history.states.push(...old.history.states.slice(0, states))
    for (const [i, { disk }] of cluster.nodes.entries()) disk.restore(disks[i]!)
    // Their sessions would be ahead of the cluster.
    for (const application of [...this.#world.applications])
      if (application.home.site === old.site) application.kill()
    this.#rollBackTo(cluster)
  }

  /** Often makes the new source pass the standby's revision before the standby notices that it was behind. */
  #rollBackTo(cluster: Cluster): void {
    const behind = (this.#standby?.revision ?? 0) - cluster.revision
    this.#switchTo(this.#start(cluster))
    if (behind < 150 && this.#rng.chance(0.7)) this.#world.applications.at(-1)!.burst(behind + 5)
  }

  // ---- common steps ----

  #freeSites(): string[] {
    const taken = [this.#world.primary.site, this.#standby?.site]
    return this.#rng.shuffled(SITES).filter((site) => !taken.includes(site) && !this.#world.isEtcd(site))
  }

  #found(site: string): Cluster {
    return this.#start(this.#machines.mayGrow(new Cluster(this.#world, { site })))
  }

  #start(cluster: Cluster): Cluster {
    this.#world.standbys.started(cluster.start())
    new Application(this.#world, cluster)
    return cluster
  }

  /** Makes a cluster the primary. The previous one may keep running for a while, with its applications. */
  #switchTo(cluster: Cluster): void {
    const world = this.#world
    const old = world.primary as Cluster | undefined
    world.primary = cluster
    const spare = world.running.filter((other) => other !== cluster && other !== this.#standby)
    for (const other of spare) if (other !== old) other.destroy()
    if (old?.isRunning) world.events.after(this.#rng.between(1000, 12_000), () => old.destroy())
    const older = world.applications.filter(({ home }) => home !== cluster && home !== this.#standby)
    for (const application of this.#rng.shuffled(older).slice(1)) application.kill()
    // Otherwise they would stay connected to the old primary for as long as it responds.
    for (const id of old?.isRunning ? old.ids : []) {
      for (const { name } of older) {
        world.network.block(name, id)
        world.network.reset(name, id)
        world.events.after(2000, () => world.network.unblock(name, id))
      }
    }
    this.#startArchive(cluster).catch((error) => world.threw(error))
  }

  async #startArchive(cluster: Cluster): Promise<void> {
    const { encrypts, lagMs, keepMs } = this.#world.plan
    if (this.#world.isEtcd(cluster.site) || this.#rng.chance(0.15)) return
    const change = this.#keyRng.pick<KeyChange>(['new key', 'plaintext'])
    await this.#retryUntil(
      cluster,
      ({ archiving }) =>
        archiving.set(
          encrypts
            ? this.#world.encryption.request(change, lagMs)
            : { location: LOCATION, lagMs, keepMs, plaintext: true },
        ),
      ({ archiveAndStandby }) => archiveAndStandby.archive !== undefined,
    )
  }

  /** Retries a command until it takes effect or the cluster is lost. */
  async #retryUntil(
    cluster: Cluster,
    command: (node: Services) => Promise<unknown>,
    isDone: (step: Step) => boolean,
  ): Promise<void> {
    const isPending = (): boolean =>
      cluster.isRunning && (cluster.step === undefined || !isDone(cluster.step))
    while (isPending()) {
      await runOnLeader(this.process, cluster, command)
      if (isPending()) await this.process.sleep(300)
    }
  }

  #record(action: string, { label }: Cluster): void {
    this.#world.trace.note('operator', () => `${label}: ${action}`)
    this.#world.count(`operator: ${action}`)
  }
}

const EMPTY_REQUEST: FollowRequest = Object.freeze({
  source: '',
  prefix: new Uint8Array(0),
  promote: false,
  force: false,
})
