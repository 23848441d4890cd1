import type { BalsaClient } from '../../../src/client/client.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { Process } from '../engine/process.ts'
import { Rng } from '../engine/rng.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'

const PREFIX = `${UNTRACKED_PREFIX}b`

/** Loads many keys while the faults last and, with `large-deletes`, now and then deletes them in one request. */
export class BulkWriter {
  readonly #world: WorldView
  readonly #process: Process
  readonly #rng: Rng
  readonly #client: BalsaClient
  #keys = 0
  /** True once its last request has ended. */
  isDone = false

  constructor(world: WorldView) {
    this.#world = world
    this.#process = new Process('bulk', world.events)
    this.#rng = Rng.of(world.plan.seed, 'bulk writer')
    this.#client = createClient(this.#process, world, world.ids, this.#rng)
  }

  start(): void {
    this.#work().catch((error: unknown) => this.#world.threw(error))
  }

  async #work(): Promise<void> {
    const [world, rng] = [this.#world, this.#rng]
    const deleteShare = world.plan.swarm!.features.has('large-deletes') ? rng.pick([0.05, 0.15]) : 0
    const maxBatch = rng.pick([4, 12])
    while (world.isInjectingFaults) {
      try {
        if (rng.chance(deleteShare)) await this.#client.deleteRange({ prefix: PREFIX })
        else
          await this.#client.putMany(Array.from({ length: 1 + rng.below(maxBatch) }, () => this.#newPair()))
      } catch (error) {
        if (!(error instanceof BalsaError)) throw error
      }
      await this.#process.sleep(rng.exponential(350))
    }
    this.isDone = true
  }

  #newPair(): [string, string] {
    const number = ++this.#keys
    return [`${PREFIX}${number}`, `b${number}`]
  }
}
