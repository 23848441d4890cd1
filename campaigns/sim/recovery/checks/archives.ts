import type { Archive } from '../../../../src/backup/archive/archive.ts'
import { reachOf, type Span } from '../../../../src/backup/archive/catalog.ts'
import { openRestorePoint } from '../../../../src/backup/archive/reader/rebuild.ts'
import { type RestorePoint, Timeline } from '../../../../src/backup/archive/reader/timeline.ts'
import { InvalidArgumentError } from '../../../../src/common/errors.ts'
import { readBackup } from '../../../../src/backup/content.ts'
import { replayChanges } from '../../../../src/backup/replay.ts'
import { MemoryStateStore } from '../../../../src/storage/memory-stores.ts'
import { nullDestination } from '../../../../src/storage/snapshot/builder.ts'
import type { Rng } from '../../engine/rng.ts'
import { identityOf, recipientsIn } from '../cipher.ts'
import { differenceOf, type State, stateOf } from '../history.ts'
import type { Target } from '../target.ts'
import type { Step, ClusterView, RecoveryView } from '../views.ts'
import type { EncryptionChecks } from './encryption.ts'
import type { TimeModel } from '../../time-model.ts'
import type { Excuse } from '../../checks.ts'
import { ExcusedGaps, skippedAfter } from './gaps.ts'

/** Runs do not wait for a longer retention period to pass. */
const MAX_KEEP_MS = 10_000

/** One archive directory at the target. */
interface ArchiveDir {
  readonly name: string
  readonly cluster: ClusterView
  /** The revision at which the archive was started. */
  readonly firstRevision: number
  readonly gaps: ExcusedGaps
  /** The target's failures so far, and the cluster's revision at the last one. */
  failures: { readonly count: number; readonly revision: number }
  /** True if a segment was damaged. Only the newest base is then certain to lead to the end. */
  isDamaged: boolean
}

/** A restore point in an archive, and what the model expects of it. */
export interface Sample {
  readonly cluster: ClusterView
  readonly archive: Archive
  readonly restorePoint: RestorePoint
  /**
   * The archive continues past this revision, so it must include all lease and user changes made before the next one.
   */
  readonly mustBeLast: boolean
}

interface ArchiveHost extends RecoveryView {
  readonly target: Target
  readonly encryption: EncryptionChecks
}

/** Checks that archives restore to states that their clusters actually had, and that they are eventually complete. */
export class ArchiveChecks {
  readonly #world: ArchiveHost
  readonly #rng: Rng
  readonly #dirs = new Map<string, ArchiveDir>()

  constructor(world: ArchiveHost, rng: Rng) {
    this.#world = world
    this.#rng = rng
  }

  /** Records the cluster's archive directory, if it has one. */
  track(cluster: ClusterView, { archiveAndStandby, state }: Step): ArchiveDir | undefined {
    const name = archiveAndStandby.archive?.folder
    if (name === undefined) return undefined
    const dir = this.#dirs.get(name) ?? {
      name,
      cluster,
      firstRevision: state.revision,
      gaps: new ExcusedGaps(),
      failures: { count: 0, revision: -1 },
      isDamaged: false,
    }
    if (dir.cluster !== cluster)
      cluster.broken('archives', `it uses the archive directory of ${dir.cluster.label}`)
    this.#dirs.set(name, dir)
    return dir
  }

  ownerOf(dir: string): ClusterView | undefined {
    return this.#dirs.get(dir)?.cluster
  }

  /** A new leader cannot resume from a damaged segment, and may skip to a new base. */
  damaged(name: string, { first, last }: Span): void {
    const dir = this.#dirs.get(name)
    if (dir === undefined) return
    dir.isDamaged = true
    this.#allowGap(dir, 'a segment is damaged', { first: first - 1, last })
  }

  /** A former leader's first base has arrived too late for its successor, which had to archive nothing earlier. */
  extendedBackward(name: string, between: Span): void {
    const dir = this.#dirs.get(name)
    if (dir !== undefined) this.#allowGap(dir, 'a first base arrived late', between)
  }

  stepped(cluster: ClusterView, before: Step, after: Step): void {
    const dir = this.track(cluster, after)
    if (dir === undefined) return
    const { plan, target } = this.#world
    const { revision } = after.state
    if (target.failures > dir.failures.count) dir.failures = { count: target.failures, revision }
    const waitingEvents = after.archiveAndStandby.events.count - before.archiveAndStandby.events.trimmed
    if (waitingEvents > plan.limits.maxUnarchivedEvents)
      this.#dropped(dir, 'too many events were waiting', revision)
    const isCopy =
      before.archiveAndStandby.following !== undefined && after.compactedRevision > before.state.revision
    if (isCopy) this.#dropped(dir, 'a standby copied its source again', before.state.revision)
    else if (after.compactedRevision > before.compactedRevision && target.failures > 0)
      this.#dropped(
        dir,
        'a compaction overtook a failed target',
        after.compactedRevision - 1,
        dir.failures.revision,
      )
  }

  /**
   * The cluster has dropped changes or events, so the archive may break off between its end and `revision`.
   *
   * @param failedAt an archive that has got past this revision has recovered, and has no excuse
   */
  #dropped(dir: ArchiveDir, excuse: Excuse, revision: number, failedAt = Infinity): void {
    void this.#world.target
      .archive(dir.name)
      .catalog()
      .then((catalog) => {
        const archived = reachOf(catalog, catalog.bases[0]?.revision ?? dir.firstRevision)
        const hasRecovered = catalog.segments.some(({ last }) => last > failedAt)
        if (archived <= revision && !hasRecovered)
          this.#allowGap(dir, excuse, { first: archived, last: revision })
      })
  }

  #allowGap(dir: ArchiveDir, excuse: Excuse, after: Span): void {
    this.#world.excuse(excuse)
    dir.gaps.allow(after)
  }

  /** Picks a random restore point, using any base from which it can be reached. */
  async sample(rng: Rng, dirs = [...this.#dirs.values()]): Promise<Sample | undefined> {
    if (dirs.length === 0) return undefined
    const { name, cluster, isDamaged } = rng.pick(dirs)
    const timeline = await this.#timelineOf(name)
    if (timeline === undefined) return undefined
    const { archive, catalog } = timeline
    const base = this.#world.excuse('only the newest base is intact', isDamaged)
      ? catalog.bases.at(-1)!
      : rng.pick(catalog.bases)
    const reach = reachOf(catalog, base.revision)
    const revisions = cluster.history.states
      .flatMap(({ revision, replayed }) => (replayed ? [revision - 1, revision] : [revision]))
      .filter((revision) => revision > base.revision && revision < reach)
    const chosen = rng.chance(0.25) ? reach : rng.pick([base.revision, ...revisions])
    // The revision before a replayed one may fall in a gap in the source.
    const revision = chosen === reach || cluster.history.at(chosen).length > 0 ? chosen : base.revision
    return {
      cluster,
      archive,
      restorePoint: timeline.atRevision(revision, base.revision),
      mustBeLast: revision < reach,
    }
  }

  /** Rebuilds one restore point from each of these clusters' archives. */
  async check(clusters: readonly ClusterView[]): Promise<void> {
    for (const dir of this.#dirs.values()) {
      const sample = clusters.includes(dir.cluster) && (await this.sample(this.#rng, [dir]))
      if (!sample) continue
      const { cluster, archive, restorePoint, mustBeLast } = sample
      const catalog = await archive.catalog()
      // The changes before the first intact base cannot be restored, so a writer need not archive them.
      const start =
        catalog.bases.find(({ name }) => !this.#world.target.isDamaged(name)) ?? catalog.bases.at(-1)!
      const gap = dir.gaps.firstUnexcused(skippedAfter(catalog, start.revision))
      if (gap !== undefined)
        cluster.broken(
          'archives',
          `it skips revisions ${gap.first} to ${gap.last}, although none were dropped`,
        )
      this.#world.checked('restore points')
      const state = await rebuild(archive, restorePoint, cluster.times)
      const mismatch = cluster.history.mismatch(state, restorePoint.revision, mustBeLast)
      if (mismatch !== undefined)
        cluster.broken(
          'archives',
          `at revision ${restorePoint.revision} from ${restorePoint.base.name}, ${mismatch}`,
        )
      this.#world.count('archive: moments rebuilt')
      if (state.rights.startsWith('on')) this.#world.count('archive: moments with access control')
      // No run writes this many revisions.
      if (restorePoint.revision - restorePoint.base.revision > 100_000)
        this.#world.count('archive: moments across a jump')
      if (this.#world.plan.encrypts) await this.#checkKeys(sample, state)
    }
  }

  /**
   * With only some of the keys, a restore must either reach the same state or name the missing key. A base for a
   * current key must need no other.
   */
  async #checkKeys({ archive, cluster, restorePoint }: Sample, expected: State): Promise<void> {
    const { encryption, target } = this.#world
    const { base, revision } = restorePoint
    const current = cluster.step!.archiveAndStandby.archive?.recipients ?? []
    const own = recipientsIn(target.objectsIn(archive.folder).get(base.name)!)
    const isCurrent = own.some((recipient) => current.includes(recipient))
    const some = encryption.identities.filter(() => this.#rng.chance(0.5))
    for (const identities of [some, own.slice(-1).map(identityOf)]) {
      const what = `at revision ${revision} from ${base.name} with the keys [${identities.join()}]`
      try {
        const state = await rebuild(target.archive(archive.folder, identities), restorePoint)
        const difference = differenceOf(state, expected)
        if (difference !== undefined) cluster.broken('encryption', `${what}, ${difference}`)
        if (own.length > 0) this.#world.count('encryption: restores with some of the keys')
      } catch (error) {
        if (!(error instanceof InvalidArgumentError) || (isCurrent && identities !== some))
          cluster.broken('encryption', `${what}, ${String(error)}`)
        this.#world.count('encryption: missing keys reported')
      }
    }
  }

  /**
   * Describes what a cluster's archive is still missing. Returns undefined if it is up to date and has no unexplained
   * gap.
   */
  async lag(cluster: ClusterView): Promise<string | undefined> {
    const step = cluster.step!
    const dir = this.track(cluster, step)
    if (dir === undefined || step.archiveAndStandby.following?.copyingAfter !== undefined) return undefined
    const timeline = await this.#timelineOf(dir.name)
    if (timeline === undefined) return 'the archive has no base'
    const { revision } = step.state
    const gaps = await timeline.gaps()
    const gap = dir.gaps.firstUnexcused(gaps)
    if (gap !== undefined) return `the archive is missing revisions ${gap.first} to ${gap.last}`
    if (reachOf(timeline.catalog, timeline.catalog.bases.at(-1)!.revision) < revision)
      return `the archive has ${timeline.extent}, but not ${revision}`
    const state = await rebuild(timeline.archive, timeline.atRevision(revision), cluster.times)
    const mismatch = cluster.history.mismatch(state, revision, true)
    if (mismatch !== undefined) return `at the end of the archive, ${mismatch}`
    const stale = this.#world.plan.encrypts ? await this.#keyLag(step, timeline, state) : undefined
    if (stale !== undefined) return stale
    this.#countComplete(dir, gaps)
    return undefined
  }

  #countComplete(dir: ArchiveDir, gaps: readonly Span[]): void {
    const world = this.#world
    const target = world.target.failures > 0 ? 'failed' : 'worked'
    world.checked('gaps in an archive')
    world.count(gaps.length === 0 ? 'archive: complete at the end' : 'archive: with an excused gap')
    world.traits.add(`an archive whose target ${target}: ${dir.gaps.isEmpty ? 'no gap' : 'a gap'} allowed`)
  }

  /** Describes what still depends on earlier recipients, or on there having been none. */
  async #keyLag(
    { archiveAndStandby, state }: Step,
    timeline: Timeline,
    expected: State,
  ): Promise<string | undefined> {
    const { encryption, target } = this.#world
    const settings = archiveAndStandby.archive!
    const { folder, keepMs, recipients } = settings
    const restorePoint = timeline.atRevision(state.revision)
    if (recipientsIn(target.objectsIn(folder).get(restorePoint.base.name)!).join() !== recipients.join())
      return `the newest base, ${restorePoint.base.name}, is not for the recipients [${recipients.join()}]`
    try {
      const archive = target.archive(folder, recipients.slice(0, 1).map(identityOf))
      const difference = differenceOf(await rebuild(archive, restorePoint), expected)
      if (difference !== undefined) return `with only the current key, ${difference}`
    } catch (error) {
      if (!(error instanceof InvalidArgumentError)) throw error
      return `the newest state needs an old key: ${error.message}`
    }
    if (this.#world.excuse('retention outlasts the run', keepMs > MAX_KEEP_MS)) return undefined
    if (this.#world.excuse('damage stops retention', target.hasDamage(folder))) return undefined
    this.#world.checked('deleting old keys')
    const leftover = encryption.leftover(settings)
    if (leftover === undefined) this.#world.count('encryption: only current keys at the end')
    return leftover
  }

  async #timelineOf(dir: string): Promise<Timeline | undefined> {
    const archive = this.#world.target.archive(dir)
    const { epochMs, now } = this.#world.events
    return (await archive.catalog()).bases.length === 0
      ? undefined
      : Timeline.of(archive, String, epochMs + now)
  }
}

/** An in-memory equivalent of `balsa archive get`. */
async function rebuild(archive: Archive, restorePoint: RestorePoint, times?: TimeModel): Promise<State> {
  const { name, source, changes } = openRestorePoint(archive, restorePoint, () => {})
  const store = new MemoryStateStore()
  await store.open()
  const keptOpen = { fill: store.fill.bind(store), close: async () => {} }
  await readBackup(source, { name, destination: { ...nullDestination(), store: keptOpen } })
  const machine = await replayChanges(store, changes)
  times?.check(machine)
  return stateOf(machine)
}
