import type { Clock, Timer } from '../../../src/common/clock.ts'
import { type Event, type Events, TIME_UNIT_MS } from './events.ts'

/**
 * One process on a simulated machine, from start to exit. All input reaches it through `deliver`, and once it is
 * dead, nothing it does has any effect.
 */
export class Process {
  readonly name: string
  readonly clock: SimulatedClock
  /** The time that each turn of its event loop takes, in milliseconds. */
  turnMs = 0
  /** The total length of its pauses, on its own clock. */
  pausedMs = 0
  readonly #events: Events
  #alive = true
  #paused = false
  #pausedAt = 0
  #resumedAt = -1
  #backlog: (() => void)[] = []

  constructor(name: string, events: Events) {
    this.name = name
    this.#events = events
    this.clock = new SimulatedClock(events, this)
  }

  get alive(): boolean {
    return this.#alive
  }

  get paused(): boolean {
    return this.#paused
  }

  /** True while it is running and has handled all input so far. False at the instant it resumes from a pause. */
  get awake(): boolean {
    return this.#alive && !this.#paused && this.#resumedAt !== this.#events.now
  }

  /** Runs a callback in this process: immediately, on resume if it is paused, or never if it is dead. */
  deliver(run: () => void): void {
    if (!this.#alive) return
    if (this.#paused) this.#backlog.push(run)
    else run()
  }

  /** Suspends the process, like SIGSTOP. Input is queued in the meantime. */
  pause(): void {
    if (!this.#paused) this.#pausedAt = this.clock.now()
    this.#paused = true
  }

  /** Resumes the process and delivers the queued input in order. */
  resume(): void {
    if (!this.#paused) return
    this.#paused = false
    this.pausedMs += this.clock.now() - this.#pausedAt
    this.#resumedAt = this.#events.now
    const backlog = this.#backlog
    this.#backlog = []
    for (const run of backlog) this.#events.after(0, () => this.deliver(run))
  }

  /** Resolves after this much time on the process's own clock, or never if it dies first. */
  sleep(milliseconds: number): Promise<void> {
    return new Promise((resolve) => this.clock.after(milliseconds, resolve))
  }

  kill(): void {
    this.#alive = false
    this.#backlog = []
    this.clock.stop()
  }
}

/** A process's own clock, which may run fast or slow, or jump ahead. */
class SimulatedClock implements Clock {
  /** The error of the wall clock. */
  skewMs = 0
  /** The share of the time between pauses that counts as busy. */
  busyShare = 0
  readonly #events: Events
  readonly #process: Process
  readonly #timers = new Set<SimulatedTimer>()
  #rate = 1
  #since: number
  #baseMs = 0

  constructor(events: Events, process: Process) {
    this.#events = events
    this.#process = process
    this.#since = events.now
  }

  now(): number {
    return this.#baseMs + (this.#events.now - this.#since) * this.#rate
  }

  /** Simulated work takes no time, so a pause stands for a long turn of the event loop. */
  busyMs(): number {
    const { pausedMs } = this.#process
    return pausedMs + this.busyShare * (this.now() - pausedMs)
  }

  timeOfDay(): number {
    return Math.floor(this.#events.epochMs + this.#events.now + this.skewMs)
  }

  after(milliseconds: number, run: () => void): Timer {
    const timer = new SimulatedTimer(this.now() + milliseconds, this.#timers, this.#process, run)
    if (this.#process.alive) this.#arm(timer)
    return timer
  }

  soon(run: () => void): void {
    if (!this.#process.alive) return
    this.#events.after(this.#process.turnMs, () => this.#process.deliver(run))
  }

  /** Sets how many milliseconds the clock advances per millisecond of virtual time. */
  setRate(rate: number): void {
    this.#baseMs = this.now()
    this.#since = this.#events.now
    this.#rate = rate
    for (const timer of this.#timers) this.#arm(timer)
  }

  /** Jumps forward, as after a machine wakes from sleep. */
  jump(milliseconds: number): void {
    this.#baseMs += milliseconds
    for (const timer of this.#timers) this.#arm(timer)
  }

  stop(): void {
    for (const timer of this.#timers) timer.cancel()
  }

  #arm(timer: SimulatedTimer): void {
    if (timer.event !== undefined) timer.event.cancelled = true
    const remaining = timer.due - this.now()
    // Events happen at whole time units, so with a drifting clock a timer may fire slightly early and be set again
    // for the remainder.
    const wait = remaining <= 0 ? 0 : Math.max(TIME_UNIT_MS, remaining / this.#rate)
    timer.event = this.#events.after(wait, timer.onDue)
    this.#timers.add(timer)
  }
}

class SimulatedTimer implements Timer {
  readonly due: number
  readonly #all: Set<SimulatedTimer>
  readonly #process: Process
  readonly #run: () => void
  event: Event | undefined
  #done = false

  constructor(due: number, all: Set<SimulatedTimer>, process: Process, run: () => void) {
    this.due = due
    this.#all = all
    this.#process = process
    this.#run = run
  }

  /** Called when the timer is due. It fires immediately unless the process is paused. */
  readonly onDue = (): void => {
    if (this.#process.paused) this.#process.deliver(() => this.#fire())
    else if (this.#process.alive) this.#fire()
  }

  #fire(): void {
    if (this.#done) return
    this.cancel()
    this.#run()
  }

  cancel(): void {
    this.#done = true
    this.#all.delete(this)
    if (this.event !== undefined) this.event.cancelled = true
  }
}
