import type { BalsaClient } from '../../../src/client/client.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { clockRateOf } from '../settings.ts'
import { createClient } from '../workload/library.ts'
import type { WorldView } from '../world-view.ts'

/** A machine whose application competes for locks. Its process may be paused, and is restarted if it dies. */
export abstract class Contender {
  readonly name: string
  protected readonly world: WorldView
  protected readonly rng: Rng
  protected process: Process
  protected client: BalsaClient

  constructor(world: WorldView, name: string) {
    this.name = name
    this.world = world
    this.rng = Rng.of(world.plan.seed, `lock taker ${name}`)
    this.process = this.#spawn()
    this.client = this.connect()
  }

  /** True once it has got everything that it wanted since the faults ended. */
  abstract get isServed(): boolean

  /** Called for each new process. */
  abstract start(): void

  pause(): void {
    this.process.pause()
  }

  resume(): void {
    this.process.resume()
  }

  /** Called when the faults have ended. */
  heal(): void {
    this.resume()
    this.#restart()
  }

  /** Releases everything. */
  end(): void {
    void this.client.close()
  }

  protected connect(): BalsaClient {
    const { ids, plan } = this.world
    const failFast = plan.swarm !== undefined && Rng.of(plan.seed, `fail fast ${this.name}`).chance(0.3)
    return createClient(this.process, this.world, ids, this.rng, undefined, { failFast })
  }

  /** Pauses the process for a while. On resuming, it does not yet know whether it has lost its locks. */
  protected stall(milliseconds: number): void {
    this.count('pauses')
    this.pause()
    this.world.events.after(milliseconds, () => this.resume())
  }

  /** Kills the process without any cleanup. */
  protected die(): void {
    this.count('holders dead')
    this.process.kill()
    this.world.network.died(this.process, this.rng.chance(0.3))
    this.world.events.after(this.rng.exponential(1000), () => this.#restart())
  }

  protected count(what: string): void {
    this.world.countTurn(what)
  }

  #spawn(): Process {
    const process = new Process(this.name, this.world.events)
    process.clock.setRate(clockRateOf(this.world.plan, this.name))
    return process
  }

  #restart(): void {
    if (this.process.alive) return
    this.process = this.#spawn()
    this.client = this.connect()
    this.start()
  }
}
