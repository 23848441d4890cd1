import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import type { Rng } from '../sim/engine/rng.ts'
import type { RegisterResponse, ParticipantEvent, ParticipantConfig } from './messages.ts'
import { Registers } from './registers.ts'
import { now, type Span, type Tenure } from './tenures.ts'

const PROGRAM = fileURLToPath(new URL('participant.ts', import.meta.url))

/** The time between faults, and the length of a pause. Some pauses outlast a lease. */
const FAULT_INTERVAL_MS = [5000, 8000] as const
const PAUSE_MS = [1000, 5000] as const

interface Running {
  readonly name: string
  readonly process: ChildProcess
  readonly tenures: Map<number, Tenure>
  /** True once it has reported an event. */
  isBusy: boolean
}

/** The participant processes and their reports. Each is killed or paused occasionally. */
export class Participants {
  readonly registers = new Registers()
  readonly stalls = new Map<string, Span[]>()
  readonly done = new Set<string>()
  readonly #config: Omit<ParticipantConfig, 'name'>
  readonly #running: Running[]
  /** Ended tenures. */
  readonly #tenures: Tenure[] = []
  #started = 0
  kills = 0
  pauses = 0
  /** Incremented whenever a fault starts or ends. */
  changes = 0
  /** Participants that exited without being killed. */
  readonly deaths: string[] = []

  constructor(count: number, part: Omit<ParticipantConfig, 'name'>) {
    this.#config = part
    this.#running = Array.from({ length: count }, () => this.#start())
  }

  /** True if all have started working. */
  get areBusy(): boolean {
    return this.#running.every(({ isBusy }) => isBusy)
  }

  /** All tenures so far. Ongoing ones are treated as ending now. */
  get tenures(): Tenure[] {
    const until = now()
    const open = this.#running.flatMap(({ tenures }) => Array.from(tenures.values()))
    return [...this.#tenures, ...open.map((tenure) => ({ ...tenure, until }))]
  }

  /** Kills or pauses one participant at a time until the signal is aborted. */
  async injectFaults(rng: Rng, signal: AbortSignal): Promise<void> {
    const pass = (ms: number): Promise<void> => sleep(ms, undefined, { signal }).catch(() => {})
    for (;;) {
      await pass(rng.between(...FAULT_INTERVAL_MS))
      if (signal.aborted) return
      const place = rng.below(this.#running.length)
      if (rng.chance(0.5)) {
        await this.#kill(this.#running[place]!)
        this.#running[place] = this.#start()
      } else {
        const { process } = this.#running[place]!
        this.pauses++
        this.changes++
        process.kill('SIGSTOP')
        await pass(rng.between(...PAUSE_MS))
        process.kill('SIGCONT')
        this.changes++
      }
    }
  }

  /** Tells all participants to release what they hold and exit. */
  async stop(): Promise<void> {
    const ended = this.#running.map(({ process }) => once(process, 'exit'))
    for (const { process } of this.#running) process.send('stop')
    await Promise.all(ended)
  }

  /** Kills all participants immediately. */
  [Symbol.dispose](): void {
    for (const { process } of this.#running) process.kill('SIGKILL')
  }

  #start(): Running {
    const name = `participant ${++this.#started}`
    const part: ParticipantConfig = { ...this.#config, name }
    const process = fork(PROGRAM, [JSON.stringify(part)], { execArgv: RUN_TYPESCRIPT })
    const running = { name, process, tenures: new Map<number, Tenure>(), isBusy: false }
    process.on('message', (event: ParticipantEvent) => this.#onEvent(running, event))
    process.once('exit', (code, signal) => {
      if (code !== 0 && signal !== 'SIGKILL') this.deaths.push(`${name} exited with ${signal ?? code}`)
    })
    return running
  }

  async #kill({ process, tenures }: Running): Promise<void> {
    this.kills++
    this.changes++
    // Earlier reports keep arriving until the channel closes.
    const closed = once(process, 'close')
    const until = now()
    process.kill('SIGKILL')
    await closed
    for (const tenure of tenures.values()) this.#tenures.push({ ...tenure, until })
  }

  #onEvent(running: Running, event: ParticipantEvent): void {
    const { name, process, tenures } = running
    running.isBusy = true
    switch (event.type) {
      case 'has': {
        const { tenure, resource, token, at } = event
        tenures.set(tenure, { holder: name, resource, token, from: at, until: Infinity })
        return
      }
      case 'left': {
        const tenure = tenures.get(event.tenure)
        if (tenure === undefined) return
        tenures.delete(event.tenure)
        this.#tenures.push({ ...tenure, until: event.at, taken: event.taken })
        return
      }
      case 'done':
        this.done.add(event.job)
        return
      case 'stalled': {
        const stalls = this.stalls.get(name) ?? []
        this.stalls.set(name, [...stalls, event])
        return
      }
      case 'visit': {
        const { id, register, token, value, at } = event
        const answer: RegisterResponse = { id, value: this.registers.access(register, token, value, at) }
        if (process.connected) process.send(answer, () => {})
      }
    }
  }
}
