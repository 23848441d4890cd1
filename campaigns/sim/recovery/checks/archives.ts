import type { Archive } from '../../../../src/archive/archive.ts'
import { type Catalog, reachOf } from '../../../../src/archive/catalog.ts'
import { materialOf } from '../../../../src/archive/reader/rebuilding.ts'
import { type Moment, Timeline } from '../../../../src/archive/reader/timeline.ts'
import { Level } from '../../../../src/kv/feature-level.ts'
import { readBackup } from '../../../../src/storage/backup/content.ts'
import { replayChanges } from '../../../../src/storage/backup/replaying.ts'
import { MemoryStateStore } from '../../../../src/storage/memory-stores.ts'
import { nowhere } from '../../../../src/storage/snapshot/builder.ts'
import type { Dice } from '../../engine/dice.ts'
import type { Cluster, Step } from '../cluster.ts'
import { type State, stateOf } from '../history.ts'
import type { RecoveryWorld } from '../world.ts'

/** One archive directory at the target. */
interface Folder {
  readonly name: string
  readonly cluster: Cluster
  /** The revision at which the archive was started. */
  readonly firstRevision: number
  /** True if data was dropped before it was archived. */
  mayHaveGap: boolean
}

/** A restore point in an archive, and what the model expects of it. */
export interface Sample {
  readonly cluster: Cluster
  readonly archive: Archive
  readonly moment: Moment
  /**
   * The archive continues past this revision, so it must include all lease and user changes made before the next one.
   */
  readonly mustBeLast: boolean
}

/** Checks that archives restore to states that their clusters actually had, and that they are eventually complete. */
export class ArchiveChecks {
  readonly #world: RecoveryWorld
  readonly #dice: Dice
  readonly #folders = new Map<string, Folder>()

  constructor(world: RecoveryWorld, dice: Dice) {
    this.#world = world
    this.#dice = dice
  }

  /** Records the cluster's archive directory, if it has one. */
  began(cluster: Cluster, { mirroring, state }: Step): Folder | undefined {
    const name = mirroring.archive?.folder
    if (name === undefined) return undefined
    const folder = this.#folders.get(name) ?? {
      name,
      cluster,
      firstRevision: state.revision,
      mayHaveGap: false,
    }
    if (folder.cluster !== cluster)
      cluster.broken('archives', `it uses the archive directory of ${folder.cluster.label}`)
    this.#folders.set(name, folder)
    return folder
  }

  stepped(cluster: Cluster, before: Step, after: Step): void {
    const folder = this.began(cluster, after)
    if (folder === undefined) return
    const [was, is] = [before.mirroring.events, after.mirroring.events]
    const hasOverflowed = is.count - was.trimmed > this.#world.plan.limits.maxUnarchivedEvents
    // Below this level, lease and user changes exist only in journals, which a crash or a snapshot can lose.
    folder.mayHaveGap ||= hasOverflowed || after.featureLevel < Level.Identity
    if (after.compactedRevision === before.compactedRevision) return
    const archived = (catalog: Catalog): number =>
      reachOf(catalog, catalog.bases[0]?.revision ?? folder.firstRevision)
    void this.#world.target
      .archive(folder.name)
      .catalog()
      .then((catalog) => (folder.mayHaveGap ||= after.compactedRevision > archived(catalog)))
  }

  /** Picks a random restore point, using any base from which it can be reached. */
  async sample(dice: Dice, folders = [...this.#folders.values()]): Promise<Sample | undefined> {
    if (folders.length === 0) return undefined
    const { name, cluster } = dice.pick(folders)
    const timeline = await this.#timelineOf(name)
    if (timeline === undefined) return undefined
    const { archive, catalog } = timeline
    const base = dice.pick(catalog.bases)
    const reach = reachOf(catalog, base.revision)
    const revisions = cluster.history.states
      .flatMap(({ revision, replayed }) => (replayed ? [revision - 1, revision] : [revision]))
      .filter((revision) => revision > base.revision && revision < reach)
    const chosen = dice.chance(0.25) ? reach : dice.pick([base.revision, ...revisions])
    // The revision before a replayed one may fall in a gap in the source.
    const revision = chosen === reach || cluster.history.at(chosen).length > 0 ? chosen : base.revision
    return {
      cluster,
      archive,
      moment: timeline.atRevision(revision, base.revision),
      mustBeLast: revision < reach,
    }
  }

  /** Rebuilds one restore point from each of these clusters' archives. */
  async check(clusters: readonly Cluster[]): Promise<void> {
    for (const folder of this.#folders.values()) {
      const sample = clusters.includes(folder.cluster) && (await this.sample(this.#dice, [folder]))
      if (!sample) continue
      const { cluster, archive, moment, mustBeLast } = sample
      const catalog = await archive.catalog()
      const reach = reachOf(catalog, catalog.bases[0]!.revision)
      // A base may temporarily be ahead of the changes. A segment may not, since that means its writer skipped some.
      if (!folder.mayHaveGap && catalog.segments.some(({ first }) => first > reach + 1))
        cluster.broken('archives', `it skips the changes after revision ${reach}, although none were dropped`)
      const state = await rebuild(archive, moment)
      const mismatch = cluster.history.mismatch(state, moment.revision, mustBeLast)
      if (mismatch !== undefined)
        cluster.broken('archives', `at revision ${moment.revision} from ${moment.base.name}, ${mismatch}`)
      this.#world.count('archive: moments rebuilt')
      if (state.rights.startsWith('on')) this.#world.count('archive: moments with access control')
      // No run writes this many revisions.
      if (moment.revision - moment.base.revision > 100_000)
        this.#world.count('archive: moments across a jump')
    }
  }

  /**
   * Describes what a cluster's archive is still missing. Returns undefined if it is up to date and has no unexplained
   * gap.
   */
  async lag(cluster: Cluster): Promise<string | undefined> {
    const step = cluster.step!
    const folder = this.began(cluster, step)
    if (folder === undefined || step.mirroring.following?.copyingAfter !== undefined) return undefined
    const timeline = await this.#timelineOf(folder.name)
    if (timeline === undefined) return 'the archive has no base'
    const { revision } = step.state
    const [gap] = await timeline.gaps()
    if (gap !== undefined && !folder.mayHaveGap)
      return `the archive is missing revisions ${gap.first} to ${gap.last}`
    if (reachOf(timeline.catalog, timeline.catalog.bases.at(-1)!.revision) < revision)
      return `the archive has ${timeline.extent}, but not ${revision}`
    const state = await rebuild(timeline.archive, timeline.atRevision(revision))
    const mismatch = cluster.history.mismatch(state, revision, true)
    if (mismatch !== undefined) return `at the end of the archive, ${mismatch}`
    this.#world.count(gap === undefined ? 'archive: complete at the end' : 'archive: with an excused gap')
    return undefined
  }

  async #timelineOf(folder: string): Promise<Timeline | undefined> {
    const archive = this.#world.target.archive(folder)
    return (await archive.catalog()).bases.length === 0 ? undefined : Timeline.of(archive, String)
  }
}

/** An in-memory equivalent of `balsa archive get`. */
async function rebuild(archive: Archive, moment: Moment): Promise<State> {
  const { name, source, changes } = materialOf(archive, moment, () => {})
  const store = new MemoryStateStore()
  await store.open()
  const keptOpen = { write: store.write.bind(store), close: async () => {} }
  await readBackup(source, { name, destination: { ...nowhere(), store: keptOpen } })
  return stateOf(await replayChanges(store, changes))
}
