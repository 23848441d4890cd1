import type { Logger } from 'pino'
import { atMost, type Clock, timeOfDay } from '../../clock.ts'
import { DamagedDataError, UnavailableError } from '../../errors.ts'
import type { Replica } from '../../replica/replica.ts'
import type { ArchiveStatus } from '../../wire/archive.ts'
import { type ArchiveSettings, type Mirroring, newArchiveFolder } from '../../wire/mirroring.ts'
import type { RevisionRecord } from '../../wire/revision-record.ts'
import { Archive } from '../archive.ts'
import { type Catalog, spansOf } from '../catalog.ts'
import type { Compression } from '../compression.ts'
import type { openStore } from '../stores/open.ts'
import { isBaseDue, mergeSegments, prune } from '../upkeep.ts'
import { type BaseAuthor, storeBase } from './base.ts'
import { Feed, type FeedPosition } from './feed.ts'
import type { Journal } from './journal.ts'
import { conflictOf, endOf } from './resuming.ts'
import { Routine } from './routine.ts'

/** A segment ends with the revision that takes its records beyond this much memory, in bytes. */
const SEGMENT_BYTES = 8 * 1024 * 1024
const CHANGE_BYTES = 256

/** History is read for about this long in one turn of the event loop, in milliseconds. */
const TURN_MS = 4

/** The longest pause between two looks at the catalog, in milliseconds. */
const UPKEEP_MS = 60_000
/** Whoever stops waits this long for the last changes, in milliseconds. */
const FLUSH_MS = 3000
/** A failure that lasts is logged again at this interval, in milliseconds. */
const REMINDER_MS = 10 * 60_000

export interface ArchiverParts {
  readonly replica: Pick<Replica, 'machine' | 'randomBytes' | 'snapshot' | 'store'>
  readonly author: BaseAuthor
  readonly clock: Clock
  readonly logger: Logger
  readonly openStore: typeof openStore
  readonly compression: Compression
}

/**
 * Writes the archive until its signal is aborted. One routine appends the changes. Another one looks after the bases, so that a large
 * base holds up no change.
 *
 * It learns from the target where to go on, and writes only what is committed. So a former leader that is still at work does no harm.
 */
export class Archiver {
  readonly #settings: ArchiveSettings
  readonly #journal: Journal
  readonly #parts: ArchiverParts
  readonly #signal: AbortSignal
  readonly #changes: Routine
  readonly #upkeep: Routine
  #archive: Archive | undefined
  /** The end of the changes at the target; undefined until it has answered. */
  #position: FeedPosition | undefined
  /** The time of day at which nothing was waiting, or at which this began. */
  #caughtUpAt: number
  /** Set while no base is known to lead to the newest changes: the last revision that can be restored, and since when. */
  #broken: { readonly revision: number; readonly sinceMs: number } | undefined
  /** The changes up to this revision were passed over, so only a base can lead there. */
  #skippedTo = 0
  /** The number of lost events and segments that no base covers yet. */
  #losses = 0
  /** The damage that merging found last. */
  #damage = ''
  #turnEndsAt = 0
  #baseAtMs = 0
  /** The revision of the newest base, which may still be uploading; Infinity while its snapshot is taken. */
  #baseRevision = 0
  #warning = ''
  #complainedAt: number | undefined

  constructor(settings: ArchiveSettings, journal: Journal, signal: AbortSignal, parts: ArchiverParts) {
    this.#signal = signal
    this.#settings = settings
    this.#journal = journal
    this.#parts = parts
    this.#caughtUpAt = this.#now
    const { lagMs } = settings
    const ended = (): void => this.#logHealth()
    // Half of the lag is left for the upload.
    this.#changes = new Routine(parts.clock, signal, lagMs / 2, () => this.#writeChanges(), ended)
    this.#upkeep = new Routine(parts.clock, signal, this.#upkeepMs, () => this.#keepUp(), ended)
    void this.#changes.run()
    // This one looks at the lag, because the other two never end while a target hangs.
    void new Routine(parts.clock, signal, this.#upkeepMs, async () => {}, ended).run()
  }

  get #now(): number {
    return timeOfDay(this.#parts.clock)
  }

  get #upkeepMs(): number {
    return Math.min(UPKEEP_MS, 12 * this.#settings.lagMs)
  }

  /** The revision after which the history is still needed. */
  get neededRevision(): number {
    return this.#position?.revision ?? 0
  }

  get progress(): Omit<ArchiveStatus, keyof ArchiveSettings> {
    const sinceMs = Math.min(this.#broken?.sinceMs ?? Infinity, this.#waitingSinceMs)
    return {
      revision: this.#broken?.revision ?? this.neededRevision,
      behindMs: sinceMs === Infinity ? 0 : Math.max(1, this.#now - sinceMs),
      baseAtMs: this.#baseAtMs,
      error: this.#changes.error || this.#upkeep.error,
      warning: this.#warning,
    }
  }

  /** The time of the oldest change that is not written; Infinity if there is none. */
  get #waitingSinceMs(): number {
    if (this.#position === undefined) return this.#caughtUpAt
    if (this.#losses === 0 && new Feed(this.#journal, this.#position).isAtEnd(this.#parts.replica.machine))
      return Infinity
    return this.#journal.noteOf(this.#position.revision + 1)?.timeMs ?? this.#caughtUpAt
  }

  /** True if another attempt to write the changes would not help now. */
  get isStalled(): boolean {
    return this.#changes.error !== '' || this.#isCopying
  }

  /** Writes the changes that wait, however long that takes. Never rejects. */
  writeNow(): Promise<void> {
    return this.#changes.run()
  }

  /** Writes the changes that wait, and a base if they need one, unless that takes long. */
  flush(): Promise<void> {
    const flushed = this.writeNow().then(() => this.#broken && this.#upkeep.run())
    return atMost(this.#parts.clock, FLUSH_MS, flushed)
  }

  // ---- changes ----

  async #writeChanges(): Promise<void> {
    const { location, folder } = this.#settings
    const { compression, openStore, replica } = this.#parts
    this.#archive ??= new Archive(await openStore(location, { signal: this.#signal }), folder, {
      compression,
      randomBytes: replica.randomBytes,
    })
    if (this.#isCopying) return
    if (this.#position === undefined) await this.#resume(this.#archive)
    const beganAt = this.#now
    const { revision, mirroring } = replica.machine
    let outcome
    do outcome = await this.#writeSegment(this.#archive, revision)
    while (outcome === 'full')
    if (outcome === 'lost') return this.#passLoss()
    this.#caughtUpAt = beganAt
    this.#confirm(mirroring.events.hasOlder)
    // The target is back, and may have come back empty.
    if (this.#changes.error !== '') void this.#upkeep.run()
  }

  get #isCopying(): boolean {
    return isCopying(this.#parts.replica.machine.mirroring)
  }

  #isComplete(position: FeedPosition): boolean {
    return new Feed(this.#journal, position).isComplete(this.#parts.replica.machine)
  }

  async #resume(archive: Archive): Promise<void> {
    const catalog = await archive.catalog()
    const conflict = await conflictOf(archive, catalog, this.#parts.replica.machine)
    if (conflict !== undefined) await this.#leaveFolder(conflict)
    if (catalog.bases.length === 0) return this.#skipToPresent()
    this.#position = await endOf(archive, catalog, (position) => this.#isComplete(position))
    this.#review(catalog, this.#position.revision)
    void this.#upkeep.run()
  }

  /**
   * Moves on to a new folder, so that two histories never mix and the old one can still be restored. A deposed leader, whose
   * successor has written ahead of it, cannot commit this. Always rejects.
   */
  async #leaveFolder(conflict: string): Promise<never> {
    const { author, logger, replica } = this.#parts
    this.#signal.throwIfAborted()
    const folder = newArchiveFolder(author.clusterName, this.#now, replica.randomBytes(4))
    const result = await replica.store.mirror({ type: 'setArchive', archive: { ...this.#settings, folder } })
    const message = `cannot continue archiving to ${this.#settings.folder}, because ${conflict}`
    if (!('code' in result)) logger.error({ folder }, `${message}; switching to a new directory`)
    throw new UnavailableError(message)
  }

  /** Lets the cluster drop the events that a restore can reach. @param hadOlder `hasOlder` before they were read */
  #confirm(hadOlder: boolean): void {
    const { machine, store } = this.#parts.replica
    const { sequence } = this.#position!
    const { trimmed, hasOlder } = machine.mirroring.events
    if (this.#broken !== undefined || this.#losses > 0 || this.#signal.aborted) return
    // If the entry is lost, the next round repeats it.
    if (hasOlder ? hadOlder : sequence > trimmed) void store.mirror({ type: 'archived', sequence })
  }

  /** Some changes or events are gone, so only a new base leads on. */
  #passLoss(): void {
    const { revision } = this.#parts.replica.machine
    if (revision > Math.max(this.neededRevision, this.#baseRevision)) return this.#skipToPresent()
    // A skip within the revision at which a segment or a base ends would not show in the names. So nothing is written before a new base.
    this.#losses ||= 1
    void this.#upkeep.run()
  }

  #skipToPresent(): void {
    const { revision, applied, mirroring } = this.#parts.replica.machine
    this.#broken ??= { revision: this.neededRevision, sinceMs: this.#caughtUpAt }
    this.#position = { revision, sequence: mirroring.events.count, index: applied.index }
    this.#skippedTo = revision
    void this.#upkeep.run()
  }

  /** Resolves to `full` if more may be waiting, and to `lost` if the next records are gone. */
  async #writeSegment(archive: Archive, upTo: number): Promise<'done' | 'full' | 'lost'> {
    const first = this.neededRevision + 1
    const feed = new Feed(this.#journal, this.#position!)
    const pieces: RevisionRecord[][] = []
    let bytes = 0
    while (bytes < SEGMENT_BYTES) {
      const records = await this.#read(feed, upTo)
      if (records === undefined) return 'lost'
      if (records.length === 0) break
      pieces.push(records)
      for (const { changes, leases, endedLeases, rights } of records) {
        bytes += CHANGE_BYTES * (leases.length + endedLeases.length) + (rights?.length ?? 0)
        for (const { key, value } of changes) bytes += CHANGE_BYTES + key.length + (value?.length ?? 0)
      }
    }
    const last = pieces.at(-1)?.at(-1)?.revision
    if (last === undefined) return 'done'
    await archive.writeSegment(
      { first, last, timeMs: this.#now },
      feed.isWithinRevision ? this.#completed(pieces.flat(), feed, last) : pieces.flat(),
    )
    this.#position = feed.position
    return bytes < SEGMENT_BYTES ? 'done' : 'full'
  }

  /** Adds the rest of a revision that is too large for the memory. */
  async *#completed(records: RevisionRecord[], feed: Feed, revision: number): AsyncGenerator<RevisionRecord> {
    yield* records
    while (feed.isWithinRevision) {
      const rest = await this.#read(feed, revision)
      if (rest === undefined)
        throw new UnavailableError(`revision ${revision} was compacted while it was being archived`)
      yield* rest
    }
  }

  /** Takes turns with requests. */
  async #read(feed: Feed, upTo: number): Promise<RevisionRecord[] | undefined> {
    const { clock, replica } = this.#parts
    while (clock.now() >= this.#turnEndsAt || replica.machine.isBusy) {
      await new Promise<void>((resolve) => clock.soon(resolve))
      this.#signal.throwIfAborted()
      this.#turnEndsAt = clock.now() + TURN_MS
    }
    return feed.read(replica.machine, upTo)
  }

  // ---- bases ----

  async #keepUp(): Promise<void> {
    const { author, logger, replica } = this.#parts
    const { keepMs } = this.#settings
    const archive = this.#archive!
    const catalog = await this.#look(archive)
    const losses = this.#losses
    if (this.#isCopying) return
    if (this.#broken !== undefined || losses > 0 || isBaseDue(catalog, this.#now, keepMs)) {
      this.#baseRevision = Infinity
      const snapshot = await replica.snapshot(0)
      this.#baseRevision = snapshot.meta.revision
      // A copy may have begun meanwhile.
      if (isCopying(snapshot.meta.mirroring)) return await snapshot.close()
      await storeBase(archive, snapshot, author, this.#now, this.#signal)
      const { revision, position, mirroring } = snapshot.meta
      if (this.neededRevision <= revision && !this.#isComplete(this.#position!))
        this.#position = { revision, sequence: mirroring.events.count, index: position.index }
      this.#losses -= losses
      logger.info({ revision }, 'wrote a new base to the archive')
      await this.#look(archive)
    }
    try {
      await mergeSegments(archive, this.#now)
    } catch (error) {
      // No restore gets past a damaged segment, so later moments need a base of their own.
      if (error instanceof DamagedDataError && error.message !== this.#damage) {
        this.#damage = error.message
        this.#losses++
        void this.#upkeep.run()
      }
      throw error
    } finally {
      await prune(archive, this.#now, keepMs)
    }
  }

  async #look(archive: Archive): Promise<Catalog> {
    const written = this.neededRevision
    const { catalog, hasLostEvents } = await archive.audit()
    this.#signal.throwIfAborted()
    if (hasLostEvents) this.#losses++
    this.#review(catalog, Math.max(written, this.#skippedTo))
    return catalog
  }

  /** Compares the catalog with what was written before it was listed. */
  #review(catalog: Catalog, written: number): void {
    const { logger, replica } = this.#parts
    const spans = spansOf(catalog)
    const reach = spans.at(-1)?.last ?? -1
    if (reach < 0 && this.#baseAtMs > 0)
      logger.error('the archive was emptied or its directory is not mounted; starting over with a new base')
    const sinceMs = this.#broken?.sinceMs ?? this.#now
    this.#broken = reach >= written ? undefined : { revision: Math.max(0, reach), sinceMs }
    this.#baseAtMs = catalog.bases.at(-1)?.timeMs ?? 0
    this.#baseRevision = catalog.bases.at(-1)?.revision ?? 0
    const gap = spans
      .slice(1)
      .map(({ first }, i) => ({ from: replica.machine.lineage.settled(spans[i]!.last) + 1, to: first - 1 }))
      // A base can be ahead of the changes for a moment.
      .findLast(({ from, to }) => from <= Math.min(to, written))
    const warning = gap ? `Revisions ${gap.from} to ${gap.to} are missing and cannot be restored.` : ''
    if (gap && warning !== this.#warning) logger.warn(gap, 'the archive has a gap')
    this.#warning = warning
  }

  #logHealth(): void {
    const { clock, logger } = this.#parts
    const { error, behindMs } = this.progress
    const isLate = behindMs > this.#settings.lagMs + this.#upkeepMs
    if (error === '' && !isLate) {
      if (this.#complainedAt !== undefined) logger.info('archiving resumed')
      this.#complainedAt = undefined
    } else if (clock.now() - (this.#complainedAt ?? -Infinity) >= REMINDER_MS) {
      this.#complainedAt = clock.now()
      if (error === '') logger.error({ behindMs }, 'archiving is falling behind')
      else logger.error({ reason: error, behindMs }, 'cannot write the archive')
    }
  }
}

/** True for a standby that has only a part of its source's keys. */
function isCopying({ following }: Mirroring): boolean {
  return following?.copyingAfter !== undefined
}
