import type { LedgerChange, Version } from '../ledger-types.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'
import { WatchedLock } from '../locks/watched-lock.ts'

export const JOB_PREFIX = `${UNTRACKED_PREFIX}job `

/** An application's own value for the key of a record. */
export const FOREIGN_VALUE = 'false'

/** A run that did all the work of its job. */
interface FinishedRun {
  readonly rememberMs: number
  readonly at: number
}

/** Counts how often a job's work is done, and checks each change to its record against that. */
export class WatchedJob {
  readonly id: string
  readonly recordKey: string
  readonly lock: WatchedLock
  hadForeignValue = false
  readonly #world: WorldView
  /** By token. */
  readonly #finished = new Map<string, FinishedRun>()
  #current: Version | undefined
  /** The last revision at which the job had a record; Infinity while it has one. */
  #doneUntil = 0
  /** The revision at which its record last expired. */
  #forgottenAt = 0
  /** The time since which the application counts on the work not being repeated. */
  #settledAt = Infinity

  constructor(world: WorldView, id: string) {
    this.#world = world
    this.id = id
    this.recordKey = `${id}/done`
    this.lock = new WatchedLock(id, world)
  }

  /** True until anything has been written to the key of its record. */
  get isOpen(): boolean {
    return this.#current === undefined
  }

  wasDoneSince(revision: number): boolean {
    return this.#doneUntil >= revision
  }

  /** True if it has had the same record ever since a revision. */
  isDoneSince(revision: number): boolean {
    return this.#doneUntil === Infinity && this.#current!.revision <= revision
  }

  /** A call from this revision has ended, with the work done and no reason to expect a repeat. */
  settled(revision: number): void {
    if (this.#forgottenAt <= revision) this.#settledAt = Math.min(this.#settledAt, this.#world.events.now)
  }

  started(token: number, calledAt: number): void {
    this.#world.checked('jobs run once')
    if (calledAt > this.#settledAt)
      this.#broken(
        `it runs again with token ${token}, although its work was done ${this.#finished.size} time(s)`,
      )
    const { value, revision = 0 } = this.#current ?? {}
    if (value !== undefined && revision < token)
      this.#broken(`it started with token ${token}, despite the value ${value} from revision ${revision}`)
  }

  finished(token: number, rememberMs: number): void {
    this.#finished.set(`${token}`, { rememberMs, at: this.#world.events.now })
  }

  changed(change: LedgerChange): void {
    if (change.key !== this.recordKey) return this.lock.changed(change)
    const { before, now } = change
    this.#current = now
    if (now.value === FOREIGN_VALUE) this.hadForeignValue = true
    else if (now.value === undefined) this.#forgotten(before!.value!, now.revision)
    else this.#recorded(now.value, before?.value)
  }

  #recorded(token: string, replaced: string | undefined): void {
    const run = this.#finished.get(token)
    if (run === undefined)
      return this.#broken(`it is recorded with token ${token}, whose task did not finish`)
    if (replaced !== undefined) this.#broken(`its record overwrote the value ${replaced}`)
    const ttlMs = this.#world.ledger.leased.ttlOf(this.recordKey)
    if (ttlMs < run.rememberMs || (ttlMs === Infinity && run.rememberMs < Infinity))
      this.#broken(`it is remembered for ${ttlMs} ms instead of ${run.rememberMs}`)
    this.#doneUntil = Infinity
    this.#world.countTurn(`jobs recorded${ttlMs === Infinity ? ' forever' : ''}`)
  }

  #forgotten(value: string, revision: number): void {
    const { events, plan } = this.#world
    const { at = 0, rememberMs = Infinity } = this.#finished.get(value) ?? {}
    if (events.now < at + rememberMs / (1 + plan.clockDrift))
      this.#broken(`the value ${value} was deleted too early`)
    this.#doneUntil = revision - 1
    this.#forgottenAt = revision
    this.#settledAt = Infinity
    this.#world.countTurn('records expired')
  }

  #broken(what: string): void {
    this.#world.broken('jobs', `${this.id}: ${what}`)
  }
}
