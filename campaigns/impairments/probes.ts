import { setTimeout as sleep } from 'node:timers/promises'

const PAUSE_MS = 1000
const STAGGER_MS = 400

/** What the user of one call saw. */
export interface Measurement {
  readonly name: string
  /** The longest wait. */
  readonly ms: number
  /** True if that wait had not ended when the row did. */
  readonly isUnfinished: boolean
  readonly error?: string | undefined
}

/** Records the longest wait of one call. Times are by the wall clock, because other processes report some. */
export class Probe {
  readonly #name: string
  #waitingSince: number | undefined
  #longestMs = 0
  #error: string | undefined

  constructor(name: string) {
    this.#name = name
  }

  /** For a stream: it has delivered what was written at `atMs`, and has been waiting for the rest since then. */
  reached(atMs: number): void {
    this.#longestMs = Math.max(this.#longestMs, this.waitedMs())
    this.#waitingSince = Math.max(atMs, this.#waitingSince ?? 0)
  }

  async time(call: () => unknown): Promise<void> {
    this.#waitingSince = Date.now()
    try {
      await call()
    } catch (error) {
      this.fail(error)
    }
    this.#longestMs = Math.max(this.#longestMs, this.waitedMs())
    this.#waitingSince = undefined
  }

  fail(error: unknown): void {
    this.#error ??= String(error)
  }

  /** Forgets the waits so far, but not an error. */
  reset(): void {
    this.#error &&= `before the impairment: ${this.#error}`
    this.#longestMs = 0
    this.#waitingSince &&= Math.max(this.#waitingSince, Date.now())
  }

  measurement(): Measurement {
    const ms = Math.max(this.#longestMs, this.waitedMs())
    return { name: this.#name, ms, isUnfinished: ms > this.#longestMs, error: this.#error }
  }

  waitedMs(): number {
    return this.#waitingSince === undefined ? 0 : Date.now() - this.#waitingSince
  }
}

/** `impaired` begins once the impairment is in place, `late` once it has outlasted every bound, and `reconfiguring` after that. */
export type Phase = 'impaired' | 'late' | 'reconfiguring'

/** The probes of one client, and when they run. */
export class Probes {
  readonly all: Probe[] = []
  readonly #tasks: Record<Phase, (() => Promise<void>)[]> = { impaired: [], late: [], reconfiguring: [] }
  #staggered = 0

  add(name: string): Probe {
    const probe = new Probe(name)
    this.all.push(probe)
    return probe
  }

  /** Repeats a call until the process ends. Resolves after the first. */
  async repeat(name: string, call: () => unknown): Promise<void> {
    const probe = this.add(name)
    const loop = async (): Promise<void> => {
      for (; ; await sleep(PAUSE_MS)) await probe.time(call)
    }
    await call()
    void loop()
  }

  /** Follows a stream of the key `tick`, whose value is the time of its write. */
  follow<Item>(name: string, stream: AsyncIterable<Item>, tickOf: (item: Item) => string | undefined): void {
    const probe = this.add(name)
    const read = async (): Promise<void> => {
      for await (const item of stream) probe.reached(Number(tickOf(item)) || 0)
      throw new Error('the stream ended')
    }
    probe.reached(Date.now())
    read().catch((error) => probe.fail(error))
  }

  once(phase: Phase, name: string, call: () => unknown): void {
    this.schedule(phase, () => this.add(name).time(call))
  }

  /** Like `schedule`, but the tasks start one by one, because a burst of new connections would stall the relays. */
  stagger(task: () => Promise<void>): void {
    const delayMs = STAGGER_MS * this.#staggered++
    this.schedule('impaired', () => sleep(delayMs).then(task))
  }

  schedule(phase: Phase, task: () => Promise<void>): void {
    this.#tasks[phase].push(task)
  }

  /** Resolves when the phase's tasks have ended, or a call has exceeded the bound, and so may never return. */
  async run(phase: Phase, boundMs: number): Promise<void> {
    const finished = Promise.all(this.#tasks[phase].map((task) => task())).then(() => true)
    while (!(await Promise.race([finished, sleep(PAUSE_MS, false)])))
      if (this.all.some((probe) => probe.waitedMs() > boundMs)) return
  }
}
