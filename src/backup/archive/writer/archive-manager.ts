import { sleep, waitAtMost, timeOfDay } from '../../../common/clock.ts'
import { notApplied } from '../../../replica/refusals.ts'
import type { Replica } from '../../../replica/replica.ts'
import { whileLeader } from '../../../replica/while-leader.ts'
import type { ArchiveStatus, SetArchiveRequest } from '../../../wire/recovery/archive.ts'
import { type ErrorDetail, invalid, refusalFor } from '../../../wire/errors/error-detail.ts'
import type { ArchiveSettings } from '../../../wire/recovery/archive-and-standby.ts'
import type { Archiver, ArchiverDeps } from './archiver.ts'
import { JournalFile, type JournalPage, type JournalStore } from './journal-file.ts'
import { Journal } from './journal.ts'
import * as realRuntime from './runtime.ts'

const DAY_MS = 86_400_000
const DEFAULTS = Object.freeze({ lagMs: 5000, keepMs: 30 * DAY_MS })
const OFF = Object.freeze({ location: '', folder: '', lagMs: 0, keepMs: 0, recipients: [] })
const NO_PROGRESS = Object.freeze({
  revision: 0,
  behindMs: 0,
  baseAtMs: 0,
  error: '',
  warning: '',
  endpoint: '',
  credentials: '',
})

/** How long a client's compaction waits for the archive. `etcdctl` times out after five seconds. */
const COMPACTION_WAIT_MS = 4000
const COMPACTION_RETRY_MS = 20

/** History that has no room is discarded once the archive has taken none of it for this many milliseconds. */
const MAX_STALL_MS = 60_000

export interface ArchiveManagerDeps extends Pick<
  ArchiverDeps,
  'author' | 'clock' | 'logger' | 'uploadBytes'
> {
  readonly replica: Replica
  readonly dataDir: string
  readonly maxJournalBytes: number
  /** Default: files in `dataDir`. */
  readonly journal?: JournalStore
  /** Default: real stores, compression and encryption. */
  readonly load?: () => Promise<typeof realRuntime>
}

/**
 * Manages archiving on one node. While the archive is enabled, the node keeps a journal, and runs an archiver
 * whenever it is the leader.
 */
export class ArchiveManager {
  readonly #deps: ArchiveManagerDeps
  readonly #file: JournalStore
  readonly #load: () => Promise<typeof realRuntime>
  #replayEnd = 0
  #journal: Journal | undefined
  /** Closes the journal and removes its listener and the retention hold. Set while the archive is enabled. */
  #disable: (() => void) | undefined
  /** The archiver's progress when it was last hurried, and when that progress was first seen. */
  #hurried: { readonly steps: number; readonly at: number } | undefined
  #archiver: Archiver | undefined
  #failure = ''

  constructor(deps: ArchiveManagerDeps) {
    this.#deps = deps
    this.#load = deps.load ?? (async () => realRuntime)
    this.#file =
      deps.journal ??
      new JournalFile(deps.dataDir, (err) => deps.logger.warn({ err }, 'cannot save the archive journal'))
  }

  get journalBytes(): number {
    return this.#journal?.bytes ?? 0
  }

  /** Must be called before the replica applies anything. */
  async start(): Promise<void> {
    const { replica } = this.#deps
    this.#replayEnd = replica.view().lastIndex
    if (this.#setting === undefined) this.#file.remove()
    else this.#enable(await this.#file.read())
    let { machine } = replica
    replica.events.archiveAndStandby.subscribe(() => {
      const isSnapshot = machine !== replica.machine
      machine = replica.machine
      this.#archiveAndStandbyChanged(isSnapshot)
    })
    whileLeader(
      replica,
      ({ archive }) => archive,
      (signal, setting) => void this.#write(signal, setting),
    )
  }

  /** The revision after which the history is still needed. Until its archiver has started, a new leader keeps all of it. */
  get #archived(): number {
    return this.#setting === undefined ? Infinity : (this.#archiver?.neededRevision ?? 0)
  }

  /** True if this node is the leader and compacting to this revision would leave a gap in the archive. */
  #needs(revision: number): boolean {
    const { isStopping, machine, status } = this.#deps.replica
    const isLeader = !isStopping && status.role === 'leader'
    return isLeader && revision > Math.max(this.#archived, machine.compactedRevision)
  }

  /**
   * Archives the changes up to a revision immediately. If that fails, refuses to compact them as long as there is
   * room to keep them, or the archive is catching up.
   */
  async #catchUp(revision: number): Promise<ErrorDetail | undefined> {
    const { clock, replica } = this.#deps
    const deadline = clock.now() + COMPACTION_WAIT_MS
    while (this.#needs(revision) && clock.now() < deadline) {
      const leftMs = deadline - clock.now()
      // A new leader may have no archiver yet.
      if (this.#archiver === undefined)
        await replica.waits.until(() => this.#archiver !== undefined || !this.#needs(revision), leftMs)
      else await waitAtMost(clock, leftMs, this.#archiver.writeNow())
      if (this.#archiver?.isStalled) break
      // While the archiver waits for a new base, a write ends without any I/O, and this loop would block the node.
      if (this.#needs(revision)) await sleep(clock, COMPACTION_RETRY_MS)
    }
    if (!this.#needs(revision) || !(replica.compaction.canWait || this.#hurry())) return undefined
    // A new leader has yet to commit an entry, and nothing is wrong with the archive.
    if (this.#archiver === undefined && this.#failure === '') return notApplied()
    const message =
      `the changes up to revision ${revision} are not archived yet: see \`balsa archive status\`. ` +
      'Compact again once they are, or run `balsa archive stop` to compact without archiving them'
    return { ...refusalFor('NOT_ARCHIVED', message), lasting: true }
  }

  /** Starts writing the pending changes. Returns false if the archive is failing, or hangs. */
  #hurry(): boolean {
    const [archiver, now] = [this.#archiver, this.#deps.clock.now()]
    const steps = archiver?.steps ?? 0
    if (this.#hurried?.steps !== steps) this.#hurried = { steps, at: now }
    if (this.#failure !== '' || archiver?.isStalled || now - this.#hurried.at >= MAX_STALL_MS) return false
    void archiver?.writeNow()
    return true
  }

  /** Writes the pending changes, if this node is the leader. */
  async flush(): Promise<void> {
    await this.#archiver?.flush()
  }

  /** Saves the journal. Call it after the replica has stopped. */
  async stop(): Promise<void> {
    this.#disable?.()
    await this.#file.written
  }

  /** Null if there is no archive. */
  get status(): ArchiveStatus | null {
    if (this.#setting === undefined) return null
    return { ...this.#setting, ...NO_PROGRESS, error: this.#failure, ...this.#archiver?.progress }
  }

  /**
   * Starts, reconfigures or stops the archive. Runs on the leader. Throws a BalsaError if the target is not writable.
   */
  async set(request: SetArchiveRequest): Promise<ArchiveStatus | ErrorDetail> {
    if (request.location === '') {
      await this.flush()
      return this.#propose(undefined, this.status ?? { ...OFF, ...NO_PROGRESS })
    }
    const current = this.#setting
    const lagMs = request.lagMs || (current ?? DEFAULTS).lagMs
    const keepMs = request.keepMs || (current ?? DEFAULTS).keepMs
    if (lagMs < 100 || lagMs > DAY_MS) return invalid('the archive lag must be between 100 ms and one day')
    const { recipients: requested = [], plaintext = false } = request
    if (plaintext && requested.length > 0)
      return invalid('specify either public keys or no encryption, not both')
    const runtime = await this.#load()
    const checked =
      requested.length > 0 ? await runtime.checkRecipients(requested, current?.recipients) : undefined
    const { location, folder, ...description } = await runtime.tryTarget(request, current, {
      ...this.#deps,
      ...runtime,
    })
    // Read again, because the keys may have changed while the target was being tested. A stop must not drop them.
    const before = (this.#setting ?? current)?.recipients ?? []
    const keyChanges = this.#setting?.keyChanges
    const recipients = plaintext ? [] : (checked ?? before)
    const settings = { location, folder, lagMs, keepMs, recipients }
    return this.#propose(
      { ...settings, keyChanges: recipients.join() === before.join() ? keyChanges : (keyChanges ?? 0) + 1 },
      { ...settings, ...NO_PROGRESS, ...description },
    )
  }

  async #propose(
    archive: ArchiveSettings | undefined,
    response: ArchiveStatus,
  ): Promise<ArchiveStatus | ErrorDetail> {
    const result = await this.#deps.replica.store.changeArchiveOrStandby({ type: 'setArchive', archive })
    if ('code' in result) return result
    this.#deps.logger.info({ archive }, archive ? 'archiving enabled' : 'archiving disabled')
    return response
  }

  get #setting(): ArchiveSettings | undefined {
    return this.#deps.replica.machine.archiveAndStandby.archive
  }

  #archiveAndStandbyChanged(isSnapshot: boolean): void {
    if (this.#setting !== undefined) {
      // A node that learns of the archive from a snapshot has missed its beginning, like one that lost its pages.
      if (this.#disable === undefined) this.#enable(isSnapshot ? [] : undefined)
    } else if (this.#disable !== undefined) {
      this.#disable()
      this.#file.remove()
    }
  }

  #enable(pages?: readonly JournalPage[]): void {
    const { clock, replica } = this.#deps
    const isLeaderIn = (term: number): boolean =>
      replica.status.role === 'leader' && replica.status.term === term
    const save = (page: JournalPage): void => this.#file.append(page)
    const journalDeps = {
      now: () => timeOfDay(clock),
      replayEnd: this.#replayEnd,
      isLeaderIn,
      save,
      maxBytes: this.#deps.maxJournalBytes,
    }
    const journal = (this.#journal = new Journal(replica.machine, journalDeps, pages))
    const unsubscribe = replica.events.applied.subscribe((entry) => journal.applied(entry, replica.machine))
    const stopSampling = replica.events.ticked.observe(() => void replica.wallClock.sample())
    const removeHold = replica.compaction.retain({
      neededAfter: () => this.#archived,
      hurry: () => this.#hurry(),
      release: (revision) => (this.#needs(revision) ? this.#catchUp(revision) : undefined),
    })
    this.#disable = () => {
      unsubscribe()
      stopSampling()
      removeHold()
      journal.close()
      this.#journal = this.#disable = undefined
    }
  }

  async #write(signal: AbortSignal, setting: ArchiveSettings): Promise<void> {
    signal.addEventListener('abort', () => {
      this.#archiver = this.#hurried = undefined
      this.#failure = ''
    })
    try {
      const runtime = await this.#load()
      if (!signal.aborted)
        this.#archiver = new runtime.Archiver(setting, this.#journal!, signal, { ...this.#deps, ...runtime })
    } catch (err) {
      if (!signal.aborted) this.#failure = String(err)
      this.#deps.logger.error({ err }, 'cannot write the archive')
    }
  }
}
