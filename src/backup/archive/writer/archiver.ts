import type { Logger } from 'pino'
import { waitAtMost, type Clock, timeOfDay, sleep } from '../../../common/clock.ts'
import { DamagedDataError, UnavailableError } from '../../../common/errors.ts'
import type { Replica } from '../../../replica/replica.ts'
import type { Cipher } from '../../encryption.ts'
import type { ArchiveStatus } from '../../../wire/recovery/archive.ts'
import {
  type ArchiveSettings,
  type ArchiveAndStandby,
  newArchiveDirName,
} from '../../../wire/recovery/archive-and-standby.ts'
import type { RevisionRecord } from '../../../wire/recovery/revision-record.ts'
import { Archive } from '../archive.ts'
import { type Catalog, spansOf } from '../catalog.ts'
import type { Compression } from '../compression.ts'
import type { openStore } from '../stores/open.ts'
import { isBaseDue, mergeSegments } from '../maintenance.ts'
import { prune, Sightings } from '../retention.ts'
import { type BaseAuthor, storeBase } from './base.ts'
import { Feed, isReadable, type FeedPosition } from './feed.ts'
import type { Journal } from './journal.ts'
import { findConflict, findResumePosition, hasCurrentKeys, lastEventBeforeRevision } from './resume.ts'
import { PeriodicTask } from './periodic-task.ts'

/** A segment ends with the revision that pushes the in-memory size of its records past this limit. */
export const SEGMENT_BYTES = 8 * 1024 * 1024
const CHANGE_BYTES = 256

/** The maximum interval between catalog checks. */
const MAINTENANCE_MS = 60_000
/** How long stopping waits for the last changes to be written. */
const FLUSH_MS = 3000
/** The interval at which a persistent failure is logged again. */
const REMINDER_MS = 10 * 60_000

export interface ArchiverDeps {
  readonly replica: Pick<
    Replica,
    'diskStatus' | 'machine' | 'randomBytes' | 'scheduler' | 'snapshot' | 'store' | 'wallClock'
  >
  readonly author: BaseAuthor
  readonly clock: Clock
  readonly logger: Logger
  readonly openStore: typeof openStore
  /** The memory for the parts of an upload. Default: one part. */
  readonly uploadBytes?: number
  readonly compression: Compression
  readonly cipher: Cipher
}

/**
 * Writes the archive until its signal is aborted. One task appends changes and another maintains the bases, so that a
 * large base never delays changes.
 *
 * It determines where to resume from the target itself and writes only committed data, so a former leader that is
 * still running does no harm.
 */
export class Archiver {
  /** Grows while changes are being written, even within one large revision. */
  steps = 0
  readonly #settings: ArchiveSettings
  readonly #journal: Journal
  readonly #deps: ArchiverDeps
  readonly #signal: AbortSignal
  readonly #changes: PeriodicTask
  readonly #maintenance: PeriodicTask
  readonly #sightings: Sightings
  #archive: Archive | undefined
  /** The end of the changes stored at the target. Undefined until the target has responded. */
  #position: FeedPosition | undefined
  /** The monotonic time when nothing was last pending, or when the archiver started. */
  #caughtUpAt: number
  /**
   * Set while the newest changes are not known to be reachable from any base: the last restorable revision, and when
   * this started.
   */
  #broken: { readonly revision: number; readonly since: number } | undefined
  /** Changes up to this revision were skipped, so only a new base can cover them. */
  #skippedTo = 0
  /** The number of lost events and segments that no base covers yet. */
  #losses = 0
  /** The last damage that merging reported. */
  #damage = ''
  #baseAtMs = 0
  /** The revision of the newest base, which may still be uploading; Infinity while its snapshot is taken. */
  #baseRevision = 0
  /** The name of the last base that was found to have the current keys. */
  #keyedBase = ''
  #description = { endpoint: '', credentials: '' }
  #warning = ''
  #resumedAt = 0
  #errorLoggedAt: number | undefined

  constructor(settings: ArchiveSettings, journal: Journal, signal: AbortSignal, deps: ArchiverDeps) {
    this.#signal = signal
    this.#sightings = new Sightings(deps.clock)
    this.#settings = settings
    this.#journal = journal
    this.#deps = deps
    this.#caughtUpAt = deps.clock.now()
    const { lagMs } = settings
    const onRunEnd = (): void => this.#logHealth()
    // The other half of the allowed lag is reserved for the upload.
    this.#changes = new PeriodicTask(deps.clock, signal, lagMs / 2, () => this.#writeChanges(), onRunEnd)
    this.#maintenance = new PeriodicTask(
      deps.clock,
      signal,
      this.#maintenanceMs,
      () => this.#maintain(),
      onRunEnd,
    )
    void this.#changes.run()
    // A third task checks the lag, because the other two never finish while the target hangs.
    void new PeriodicTask(deps.clock, signal, this.#maintenanceMs, async () => {}, onRunEnd).run()
  }

  get #now(): number {
    return timeOfDay(this.#deps.clock)
  }

  get #maintenanceMs(): number {
    return Math.min(MAINTENANCE_MS, 12 * this.#settings.lagMs)
  }

  /** The revision after which the history is still needed. */
  get neededRevision(): number {
    return this.#position?.revision ?? 0
  }

  get progress(): Omit<ArchiveStatus, keyof ArchiveSettings> {
    const since = Math.min(this.#broken?.since ?? Infinity, this.#pendingSince)
    return {
      revision: this.#broken?.revision ?? this.neededRevision,
      behindMs: since === Infinity ? 0 : Math.max(1, Math.round(this.#deps.clock.now() - since)),
      baseAtMs: this.#baseAtMs,
      error: this.#changes.error || this.#maintenance.error,
      warning: this.#warning,
      ...this.#description,
    }
  }

  /** The monotonic time of the oldest unwritten change, or Infinity if there is none. */
  get #pendingSince(): number {
    if (this.#position === undefined) return this.#caughtUpAt
    if (this.#losses === 0 && new Feed(this.#journal, this.#position).isAtEnd(this.#deps.replica.machine))
      return Infinity
    const { clock, replica } = this.#deps
    const { state, nowMs } = replica.wallClock.bounds()
    const { timeMs = Infinity } = this.#journal.noteOf(this.#position.revision + 1) ?? {}
    // Across a jump, a difference between times of day could hide any lag.
    return state === 'jumped' || timeMs > nowMs ? this.#caughtUpAt : clock.now() - (nowMs - timeMs)
  }

  /** True if retrying the write would not help right now. */
  get isStalled(): boolean {
    return this.#changes.error !== '' || this.#isCopying
  }

  /** Writes the pending changes, however long it takes. Never rejects. */
  writeNow(): Promise<void> {
    return this.#changes.run()
  }

  /** Writes the pending changes, plus a base if they need one. Waits at most `FLUSH_MS`. */
  flush(): Promise<void> {
    const flushed = this.writeNow().then(() => this.#broken && this.#maintenance.run())
    return waitAtMost(this.#deps.clock, FLUSH_MS, flushed)
  }

  // ---- changes ----

  async #writeChanges(): Promise<void> {
    this.#archive ??= await this.#open()
    if (this.#isCopying) return
    // A write that failed may have been stored, so ask the target before skipping anything.
    if (this.#position === undefined || (this.#changes.error !== '' && !this.#isComplete(this.#position)))
      await this.#resume(this.#archive)
    const startedAt = this.#deps.clock.now()
    const { revision, archiveAndStandby } = this.#deps.replica.machine
    let outcome
    do outcome = await this.#writeSegment(this.#archive, revision)
    while (outcome === 'full')
    if (outcome === 'lost') return this.#handleLoss()
    this.#caughtUpAt = startedAt
    this.#confirm(archiveAndStandby.events.hasOlder)
    // The target has recovered, but may now be empty.
    if (this.#changes.error !== '') void this.#maintenance.run()
  }

  async #open(): Promise<Archive> {
    const { location, folder, recipients } = this.#settings
    const { cipher, clock, compression, openStore, replica, uploadBytes } = this.#deps
    const store = await openStore(location, { signal: this.#signal, uploadBytes })
    // Finding credentials can hang or fail. That must not affect the status, and the writes report it anyway.
    const describe = async (): Promise<void> => void (this.#description = await store.describe!())
    if (store.describe)
      void new PeriodicTask(clock, this.#signal, this.#maintenanceMs, describe, () => {}).run()
    return new Archive(store, folder, { cipher, compression, randomBytes: replica.randomBytes, recipients })
  }

  get #isCopying(): boolean {
    return isCopying(this.#deps.replica.machine.archiveAndStandby)
  }

  #isComplete(position: FeedPosition): boolean {
    return new Feed(this.#journal, position).isComplete(this.#deps.replica.machine)
  }

  async #resume(archive: Archive): Promise<void> {
    const catalog = await archive.catalog()
    const conflict = await findConflict(archive, catalog, this.#deps.replica.machine)
    if (conflict !== undefined) await this.#switchDirectory(conflict)
    if (catalog.bases.length === 0) return this.#skipToPresent()
    this.#position = await findResumePosition(archive, catalog, (position) => this.#isComplete(position))
    this.#reconcile(catalog, this.#position.revision)
    void this.#maintenance.run()
  }

  /**
   * Switches to a new directory, so that two histories never mix and the old one stays restorable. A deposed leader
   * whose successor has written past it cannot commit this switch. Always rejects.
   */
  async #switchDirectory(conflict: string): Promise<never> {
    const { author, logger, replica } = this.#deps
    this.#signal.throwIfAborted()
    const folder = newArchiveDirName(author.clusterName, this.#now, replica.randomBytes(4))
    const result = await replica.store.changeArchiveOrStandby({
      type: 'setArchive',
      archive: { ...this.#settings, folder },
    })
    const message = `cannot continue archiving to ${this.#settings.folder}, because ${conflict}`
    if (!('code' in result)) logger.error({ folder }, `${message}; switching to a new directory`)
    throw new UnavailableError(message)
  }

  /**
   * Lets the cluster discard the events that are now restorable from the archive.
   *
   * @param hadOlder the value of `hasOlder` before they were read
   */
  #confirm(hadOlder: boolean): void {
    const { machine, store } = this.#deps.replica
    const { sequence } = this.#position!
    const { trimmed, hasOlder } = machine.archiveAndStandby.events
    if (this.#broken !== undefined || this.#losses > 0 || this.#signal.aborted) return
    // If the entry is lost, the next round proposes it again.
    if (hasOlder ? hadOlder : sequence > trimmed)
      void store.changeArchiveOrStandby({ type: 'archived', sequence })
  }

  /** Some changes or events are no longer available, so archiving can only continue from a new base. */
  #handleLoss(): void {
    const { revision } = this.#deps.replica.machine
    if (revision > Math.max(this.neededRevision, this.#baseRevision)) {
      // Require the base even if a segment that arrives late closes the gap in the object names.
      this.#losses++
      // The events that the skip keeps would otherwise count as lag until the next round.
      void this.#changes.run()
      return this.#skipToPresent()
    }
    // Object names would not reveal a skip within the revision where a segment or base ends, so write nothing until
    // there is a new base.
    this.#losses ||= 1
    void this.#maintenance.run()
  }

  /**
   * Keeps the events of the current revision. A base or segment that arrives late may end at that revision, and its name
   * does not show which of them it lacks.
   */
  #skipToPresent(): void {
    const { machine } = this.#deps.replica
    const { revision, applied } = machine
    this.#broken ??= { revision: this.neededRevision, since: this.#caughtUpAt }
    this.#position = { revision, sequence: lastEventBeforeRevision(machine), index: applied.index }
    this.#skippedTo = revision
    void this.#maintenance.run()
  }

  /** Resolves to `full` if more records may be pending, and to `lost` if the next records are no longer available. */
  async #writeSegment(archive: Archive, upTo: number): Promise<'done' | 'full' | 'lost'> {
    const first = this.neededRevision + 1
    const feed = new Feed(this.#journal, this.#position!)
    const batches: RevisionRecord[][] = []
    let bytes = 0
    while (bytes < SEGMENT_BYTES) {
      const records = await this.#read(feed, upTo)
      if (records === undefined) return 'lost'
      if (records.length === 0) break
      batches.push(records)
      for (const { changes, leases, endedLeases, rights } of records) {
        bytes += CHANGE_BYTES * (leases.length + endedLeases.length) + (rights?.length ?? 0)
        for (const { key, value } of changes) bytes += CHANGE_BYTES + key.length + (value?.length ?? 0)
      }
    }
    const last = batches.at(-1)?.at(-1)?.revision
    if (last === undefined) return 'done'
    await archive.writeSegment(
      { first, last, timeMs: this.#now },
      feed.isWithinRevision ? this.#withRemainder(batches.flat(), feed, last) : batches.flat(),
    )
    this.#position = feed.position
    return bytes < SEGMENT_BYTES ? 'done' : 'full'
  }

  /** Appends the rest of a revision that is too large to hold in memory. */
  async *#withRemainder(
    records: RevisionRecord[],
    feed: Feed,
    revision: number,
  ): AsyncGenerator<RevisionRecord> {
    yield* records
    while (feed.isWithinRevision) {
      const rest = await this.#read(feed, revision)
      if (rest === undefined)
        throw new UnavailableError(`revision ${revision} was compacted while it was being archived`)
      yield* rest
    }
  }

  /** Yields to the event loop regularly, so that requests are not starved. */
  async #read(feed: Feed, upTo: number): Promise<RevisionRecord[] | undefined> {
    const { clock, replica } = this.#deps
    this.#resumedAt = await replica.scheduler.pause(this.#resumedAt)
    // The entry may be waiting for the disk, so checking in every turn would keep a core busy.
    while (!isReadable(replica.machine, upTo) && !this.#signal.aborted) await sleep(clock, 1)
    // Nothing that happens after a change of keys may be written with the old ones.
    this.#signal.throwIfAborted()
    this.steps++
    return feed.read(replica.machine, upTo)
  }

  // ---- bases ----

  async #maintain(): Promise<void> {
    const { author, logger, replica } = this.#deps
    const { keepMs } = this.#settings
    const archive = this.#archive!
    const catalog = await this.#checkCatalog(archive)
    const needsNewKeys = await this.#needsNewKeys(archive, catalog)
    const losses = this.#losses
    if (this.#isCopying) return
    if (this.#broken !== undefined || losses > 0 || needsNewKeys || isBaseDue(catalog, this.#now, keepMs)) {
      this.#baseRevision = Infinity
      const { stateBytes = 0 } = (await replica.diskStatus.read()) ?? replica.diskStatus.last ?? {}
      const snapshot = await replica.snapshot(0)
      this.#baseRevision = snapshot.meta.revision
      // A standby may have started copying in the meantime.
      if (isCopying(snapshot.meta.archiveAndStandby)) return await snapshot.close()
      const { revision, position, archiveAndStandby } = snapshot.meta
      // Only their times tell which of two bases with the same revision is newer.
      const twin = catalog.bases.findLast((base) => base.revision === revision)
      const timeMs = Math.max(this.#now, (twin?.timeMs ?? 0) + 1)
      await storeBase(archive, snapshot, author, timeMs, stateBytes, this.#signal)
      if (this.neededRevision <= revision && !this.#isComplete(this.#position!))
        this.#position = { revision, sequence: archiveAndStandby.events.count, index: position.index }
      this.#losses -= losses
      logger.info({ revision }, 'wrote a new base to the archive')
      await this.#checkCatalog(archive)
    }
    try {
      await mergeSegments(archive, this.#now)
    } catch (error) {
      // A restore cannot get past a damaged segment, so later restore points need a new base.
      if (error instanceof DamagedDataError && error.message !== this.#damage) {
        this.#damage = error.message
        this.#losses++
        void this.#maintenance.run()
      }
      throw error
    } finally {
      const bounds = replica.wallClock.bounds(keepMs)
      if (await prune(archive, bounds, replica.machine.clusterTimeMs, keepMs, this.#sightings))
        logger.info('keeping expired restore points until the clock has proved steady')
    }
  }

  async #needsNewKeys(archive: Archive, { bases }: Catalog): Promise<boolean> {
    const newest = bases.at(-1)
    if (newest === undefined || newest.name === this.#keyedBase) return false
    if (!(await hasCurrentKeys(archive, newest, this.#settings))) return true
    this.#keyedBase = newest.name
    return false
  }

  async #checkCatalog(archive: Archive): Promise<Catalog> {
    const written = this.neededRevision
    const { catalog, hasLostEvents } = await archive.audit()
    this.#signal.throwIfAborted()
    if (hasLostEvents) this.#losses++
    this.#reconcile(catalog, Math.max(written, this.#skippedTo))
    return catalog
  }

  /** Compares the catalog with what had been written before it was listed. */
  #reconcile(catalog: Catalog, written: number): void {
    const { clock, logger, replica } = this.#deps
    const spans = spansOf(catalog)
    const reach = spans.at(-1)?.last ?? -1
    if (reach < 0 && this.#baseAtMs > 0)
      logger.error('the archive was emptied or its directory is not mounted; starting over with a new base')
    const since = this.#broken?.since ?? clock.now()
    this.#broken = reach >= written ? undefined : { revision: Math.max(0, reach), since }
    this.#baseAtMs = catalog.bases.at(-1)?.timeMs ?? 0
    this.#baseRevision = catalog.bases.at(-1)?.revision ?? 0
    const gap = spans
      .slice(1)
      .map(({ first }, i) => ({ from: replica.machine.lineage.settled(spans[i]!.last) + 1, to: first - 1 }))
      // A base can briefly be ahead of the changes.
      .findLast(({ from, to }) => from <= Math.min(to, written))
    const warning = gap ? `Revisions ${gap.from} to ${gap.to} are missing and cannot be restored.` : ''
    if (gap && warning !== this.#warning) logger.warn(gap, 'the archive has a gap')
    this.#warning = warning
  }

  #logHealth(): void {
    const { clock, logger } = this.#deps
    const { error, behindMs } = this.progress
    const isLate = behindMs > this.#settings.lagMs + this.#maintenanceMs
    if (error === '' && !isLate) {
      if (this.#errorLoggedAt !== undefined) logger.info('archiving resumed')
      this.#errorLoggedAt = undefined
    } else if (clock.now() - (this.#errorLoggedAt ?? -Infinity) >= REMINDER_MS) {
      this.#errorLoggedAt = clock.now()
      if (error === '') logger.error({ behindMs }, 'archiving is falling behind')
      else logger.error({ reason: error, behindMs }, 'cannot write the archive')
    }
  }
}

/** True for a standby that has copied only some of its source's keys. */
function isCopying({ following }: ArchiveAndStandby): boolean {
  return following?.copyingAfter !== undefined
}
