import { HOLD_MS } from '../../src/replica/state/compaction-schedule.ts'
import type { Need } from './checks.ts'
import type { World } from './world.ts'

/** Remedies must have worked after this many milliseconds. History that a scan holds may be what fills the memory. */
const MAX_REMEDY_MS = HOLD_MS + 30_000

/** A wait for an expiry starts over at this many elections at most. Priorities or slowness cause one or two. */
const MAX_RESTARTS = 2

/** A time limit after the faults have ended. It does not begin while the operator has a remedy that it needs. */
export class Deadline {
  readonly #world: World
  readonly #limitMs: number
  readonly #needs: readonly Need[]
  #startedAt: number
  #restarts = 0

  constructor(world: World, limitMs: number, needs: readonly Need[] = []) {
    this.#world = world
    this.#limitMs = limitMs
    this.#needs = needs
    this.#startedAt = world.events.now
    world.checked('deadlines')
  }

  get hasPassed(): boolean {
    return this.#world.events.now >= this.#endsAt
  }

  /** Runs events until `isDone` returns true. Returns false if the deadline or a violation comes first. */
  wait(isDone: () => boolean): boolean {
    const world = this.#world
    const { leaders } = world.invariants
    for (; this.#needs.includes('expiry') && this.#restarts < MAX_RESTARTS; this.#restarts++) {
      const terms = leaders.size
      if (!this.#runUntil(() => isDone() || leaders.size > terms)) return false
      if (!world.excuse('a new leader restarts the TTLs', !isDone())) return true
      this.#startedAt = world.events.now
    }
    return this.#runUntil(isDone)
  }

  /** Call when the awaited event has happened in time. */
  met(): void {
    this.#world.excuse('a remedy is pending', this.#world.events.now > this.#startedAt + this.#limitMs)
  }

  /** The limit that was really used. */
  toString(): string {
    const limit = `within ${Math.round(this.#limitMs)} ms${this.#restarts > 0 ? ' of an election' : ''}`
    return this.#remedyMs === 0 ? limit : `${limit}, after ${Math.round(this.#remedyMs)} ms for remedies`
  }

  #runUntil(isDone: () => boolean): boolean {
    const world = this.#world
    while (!world.until(this.#endsAt, isDone)) if (world.breach !== undefined || this.hasPassed) return false
    this.met()
    return true
  }

  get #endsAt(): number {
    return this.#startedAt + this.#remedyMs + this.#limitMs
  }

  get #remedyMs(): number {
    const { restart = 0, room = 0, standby = 0 } = this.#world.swarm?.operator.remedyUntil ?? {}
    const needs = this.#needs
    const until = Math.max(
      restart,
      needs.includes('room') ? room : 0,
      needs.includes('standby') ? standby : 0,
    )
    return Math.min(Math.max(0, until - this.#startedAt), MAX_REMEDY_MS)
  }
}
