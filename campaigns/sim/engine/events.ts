import { runMicrotasks } from './microtasks.ts'

/** The resolution of virtual time, in milliseconds. Every event happens at a multiple of it. */
export const TIME_UNIT_MS = 1 / 1024

/** An event scheduled at a point in virtual time. */
export interface Event {
  at: number
  /** Breaks ties: the event that was scheduled first runs first. */
  order: number
  run: () => void
  cancelled: boolean
}

/**
 * Virtual time, in milliseconds. Only queued events happen, one at a time. After each one, all pending promise
 * callbacks of the code under test are run.
 */
export class Events {
  now = 0
  /** The wall-clock time at which virtual time started, in milliseconds since the Unix epoch. */
  epochMs = Date.UTC(2026, 5)
  /** The number of events run so far. */
  count = 0
  readonly #heap: Event[] = []
  /** Events that are due immediately, in order. Nothing scheduled later can run before them. */
  readonly #soon: Event[] = []
  #soonNext = 0
  #order = 0

  /** @param at rounded to the time unit, and never earlier than now */
  schedule(at: number, run: () => void): Event {
    const event: Event = {
      at: Math.max(Math.round(at / TIME_UNIT_MS) * TIME_UNIT_MS, this.now),
      order: ++this.#order,
      run,
      cancelled: false,
    }
    if (event.at === this.now) this.#soon.push(event)
    else this.#push(event)
    return event
  }

  after(milliseconds: number, run: () => void): Event {
    return this.schedule(this.now + milliseconds, run)
  }

  /** Runs the next event. If none is due by `end`, advances the time to `end` and returns false. */
  next(end: number): boolean {
    for (;;) {
      const event = this.#take(end)
      if (event === undefined) {
        this.now = Math.max(this.now, end)
        return false
      }
      if (event.cancelled) continue
      this.now = event.at
      this.count++
      event.run()
      runMicrotasks()
      return true
    }
  }

  /** Removes and returns the next event, if one is due by `end`. */
  #take(end: number): Event | undefined {
    const soon = this.#soon[this.#soonNext]
    const event = this.#heap[0]
    if (soon !== undefined && (event === undefined || isBefore(soon, event))) {
      if (soon.at > end) return undefined
      if (++this.#soonNext === this.#soon.length) this.#soon.length = this.#soonNext = 0
      return soon
    }
    if (event === undefined || event.at > end) return undefined
    this.#pop()
    return event
  }

  #push(event: Event): void {
    const heap = this.#heap
    let at = heap.length
    heap.push(event)
    while (at > 0) {
      const parent = (at - 1) >> 1
      if (!isBefore(event, heap[parent]!)) break
      heap[at] = heap[parent]!
      at = parent
    }
    heap[at] = event
  }

  #pop(): void {
    const heap = this.#heap
    const last = heap.pop()!
    if (heap.length === 0) return
    let at = 0
    for (;;) {
      let child = 2 * at + 1
      if (child >= heap.length) break
      if (child + 1 < heap.length && isBefore(heap[child + 1]!, heap[child]!)) child++
      if (!isBefore(heap[child]!, last)) break
      heap[at] = heap[child]!
      at = child
    }
    heap[at] = last
  }
}

function isBefore(a: Event, b: Event): boolean {
  return a.at < b.at || (a.at === b.at && a.order < b.order)
}
