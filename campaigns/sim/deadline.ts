import { HOLD_MS } from '../../src/replica/state/compaction-schedule.ts'
import type { World } from './world.ts'

/** Remedies must have worked after this many milliseconds. History that a scan holds may be what fills the memory. */
const MAX_REMEDY_MS = HOLD_MS + 30_000

/** A limit that waits for leases starts over at this many elections at most. Priorities or slowness cause one or two. */
const MAX_RESTARTS = 2

/** A time limit after the faults have ended. While the operator has a remedy to apply, it does not begin. */
export class Deadline {
  readonly #world: World
  readonly #limitMs: number
  #startedAt: number
  #restarts = 0

  constructor(world: World, limitMs: number) {
    this.#world = world
    this.#limitMs = limitMs
    this.#startedAt = world.events.now
    world.checked('deadlines')
  }

  get hasPassed(): boolean {
    return this.#world.events.now >= this.#endsAt
  }

  /** Runs events until `isDone` returns true. Returns false if the deadline or a violation comes first. */
  wait(isDone: () => boolean): boolean {
    const world = this.#world
    while (!world.until(this.#endsAt, isDone)) if (world.breach !== undefined || this.hasPassed) return false
    return this.met()
  }

  /** Like `wait`, for something that happens only once leases have expired. */
  waitForLeases(isDone: () => boolean): boolean {
    const world = this.#world
    const { leaders } = world.invariants
    for (; this.#restarts < MAX_RESTARTS; this.#restarts++) {
      const terms = leaders.size
      if (!this.wait(() => isDone() || leaders.size > terms)) return false
      if (!world.excuse('a new leader restarts the TTLs', !isDone())) return true
      this.#startedAt = world.events.now
    }
    return this.wait(isDone)
  }

  /** Call when the awaited event has happened in time. */
  met(): true {
    this.#world.excuse('a remedy is pending', this.#world.events.now > this.#startedAt + this.#limitMs)
    return true
  }

  /** The limit that was really used. */
  toString(): string {
    const limit = `within ${Math.round(this.#limitMs)} ms${this.#restarts > 0 ? ' of an election' : ''}`
    return this.#remedyMs === 0 ? limit : `${limit}, after ${Math.round(this.#remedyMs)} ms for remedies`
  }

  get #endsAt(): number {
    return this.#startedAt + this.#remedyMs + this.#limitMs
  }

  get #remedyMs(): number {
    const { remedyUntil = 0 } = this.#world.swarm?.operator ?? {}
    return Math.min(Math.max(0, remedyUntil - this.#startedAt), MAX_REMEDY_MS)
  }
}
