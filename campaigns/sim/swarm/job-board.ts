import type { Mirror } from '../../../src/client/watches/mirror.ts'
import type { Rng } from '../engine/rng.ts'
import type { LedgerChange } from '../ledger-types.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'
import { JOB_PREFIX, WatchedJob } from './watched-job.ts'
import { WatchedLock } from '../locks/watched-lock.ts'

/** Few enough that callers wait for each other, but enough for a named lock to matter. */
const OPEN_JOBS = 2

/** The jobs and the election that all task runners share. */
export class JobBoard {
  readonly election: WatchedLock
  /** Everybody wants this job once the faults have ended. */
  readonly lastJob: WatchedJob
  /** The lock keys of the tasks that are running. */
  readonly keysInUse = new Set<string>()
  readonly #world: WorldView
  readonly #jobs: WatchedJob[] = []
  /** All changes under `JOB_PREFIX`. */
  readonly #changes: LedgerChange[] = []

  constructor(world: WorldView) {
    this.#world = world
    this.election = new WatchedLock(`${UNTRACKED_PREFIX}election`, world)
    this.lastJob = new WatchedJob(world, `${JOB_PREFIX}last`)
  }

  /** The revision of the latest change to any job's keys. */
  get revision(): number {
    return this.#changes.at(-1)?.now.revision ?? 0
  }

  /** Usually picks a job that still has to run. */
  pickJob(rng: Rng): WatchedJob {
    const open = (): WatchedJob[] => this.#jobs.filter(({ isOpen }) => isOpen)
    while (open().length < OPEN_JOBS)
      this.#jobs.push(new WatchedJob(this.#world, `${JOB_PREFIX}${this.#jobs.length + 1}`))
    return rng.pick(rng.chance(0.7) ? open() : this.#jobs)
  }

  changed(change: LedgerChange): void {
    const { key } = change
    if (this.keysInUse.has(key) && !this.#world.ledger.leased.expiredKeys.has(key))
      this.#world.broken('locks', `${key} was given up while its task was running`)
    this.election.changed(change)
    if (!key.startsWith(JOB_PREFIX)) return
    this.#changes.push(change)
    for (const job of [...this.#jobs, this.lastJob]) job.changed(change)
  }

  /** A mirror of `JOB_PREFIX` must equal the store at its revision. */
  checkMirror(mirror: Mirror): void {
    const { revision } = mirror
    const versions = new Map(
      this.#changes.filter(({ now }) => now.revision <= revision).map(({ key, now }) => [key, now]),
    )
    for (const key of new Set([...versions.keys(), ...mirror.keys()])) {
      const [expected, found] = [versions.get(key), mirror.get(key)]
      const value = found && Buffer.from(found.value).toString()
      if (value !== expected?.value || (found && found.modRevision !== expected?.revision))
        this.#world.broken('mirrors', `at revision ${revision}, ${key} is ${expected?.value}, not ${value}`)
    }
  }
}
