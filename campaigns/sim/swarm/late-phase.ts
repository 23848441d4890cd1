import { BalsaError } from '../../../src/common/errors.ts'
import { runMicrotasks } from '../engine/microtasks.ts'
import { Process } from '../engine/process.ts'
import type { World } from '../world.ts'
import { AMPLE_MEMORY } from './features.ts'

/** The time for a step that has no bound in the manual, in milliseconds. */
export const STEP_MS = 30_000

/** A script that runs after the random faults have ended. Each of its steps has a deadline. */
export class LatePhase {
  readonly process: Process
  readonly #world: World
  #step = { what: '', limitMs: 0, deadline: 0 }

  constructor(world: World, host: string) {
    this.#world = world
    this.process = new Process(host, world.events)
  }

  run(script: () => Promise<void>, fail: (what: string) => void): void {
    const world = this.#world
    let isDone = false
    this.begin('the preparation', STEP_MS)
    this.#addMemory()
      .then(script)
      .then(
        () => (isDone = true),
        (error: unknown) => world.threw(error),
      )
    runMicrotasks()
    world.until(Infinity, () => isDone || world.events.now > this.#step.deadline)
    if (!isDone) fail(`${this.#step.what} took over ${Math.round(this.#step.limitMs)} ms`)
  }

  /** Many runs allow so few sessions, or such short ones, that a call can fail even in a healthy cluster. */
  async retry<Result>(call: () => Promise<Result>): Promise<Result> {
    for (; ; await this.process.sleep(100)) {
      try {
        return await call()
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
        this.#world.trace.note(this.process.name, () => error.message)
      }
    }
  }

  async until(isDone: () => boolean): Promise<void> {
    while (!isDone()) await this.process.sleep(100)
  }

  begin(what: string, limitMs: number): void {
    this.#step = { what, limitMs, deadline: this.#world.events.now + limitMs }
  }

  /** The operator's remedies for low memory would restart healthy nodes, or delete the keys. */
  async #addMemory(): Promise<void> {
    const { nodes, swarm } = this.#world
    for (const node of nodes.filter(({ memoryBytes }) => memoryBytes < AMPLE_MEMORY)) {
      node.memoryBytes = AMPLE_MEMORY
      if (node.crash(false)) node.start()
    }
    swarm!.operator.mayDeleteKeys = false
    await this.until(() => nodes.every(({ replica }) => replica && replica.view().notReady === undefined))
  }
}
