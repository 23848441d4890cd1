import type { DiskBehavior } from '../../campaigns/sim/engine/io.ts'
import type { DiskWithCopy } from '../../src/storage/recovery/contents.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { SimulatedDisk, healthyDisk } from '../../campaigns/sim/engine/disk.ts'
import { Events } from '../../campaigns/sim/engine/events.ts'
import { runMicrotasks } from '../../campaigns/sim/engine/microtasks.ts'
import { Process } from '../../campaigns/sim/engine/process.ts'

/** A simulated machine whose processes can be killed, with or without a power loss. */
export class Machine {
  readonly events = new Events()
  readonly temper: DiskBehavior
  readonly disk: SimulatedDisk
  #process = new Process('p', this.events)

  constructor(seed: number) {
    this.temper = healthyDisk(1, 10)
    this.disk = new SimulatedDisk(this.events, Rng.of(seed, 'disk'), this.temper, {
      written() {},
      traced() {},
      crashed: () => this.#process.kill(),
    })
  }

  get process(): Process {
    return this.#process
  }

  /** Runs until the work completes or the process dies. Returns undefined if it died. */
  run<T>(work: (disk: DiskWithCopy, process: Process) => Promise<T>): T | undefined {
    let done: { value: T } | { error: unknown } | undefined
    work(this.disk.mount(this.#process), this.#process).then(
      (value) => (done = { value }),
      (error: unknown) => (done = { error }),
    )
    // The work may start with a step that takes no time.
    runMicrotasks()
    while (done === undefined && this.#process.alive) if (!this.events.next(Infinity)) break
    if (done === undefined) return undefined
    if ('error' in done) throw done.error
    return done.value
  }

  /** Kills the process, and cuts the machine's power if `power` is set. */
  end(power: boolean): void {
    this.#process.kill()
    this.disk.crash(power)
    this.temper.crashIn = undefined
    this.#process = new Process('p', this.events)
  }
}
