import type { BalsaClient } from '../../../src/client/client.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { DAY_MS, KIB, MIB } from '../../../src/common/units.ts'
import { indexBudgetsFor } from '../../../src/config/memory.ts'
import { Rng } from '../engine/rng.ts'
import { createClient } from '../workload/library.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { World } from '../world.ts'
import { LatePhase, STEP_MS } from './late-phase.ts'

const PREFIX = `${UNTRACKED_PREFIX}full/`
const MEMORY_BYTES = 256 * MIB

/** The room for data, before it is scaled. A tenth of it is then enough for a few locks. */
const DATA_BYTES = 64 * KIB
const WRITERS = 8

/** Outlasts the phase. */
const DATA_TTL_MS = 600_000

/**
 * One application fills the leases or the memory until it is refused. Another still gets a lock, wins an election and
 * runs a job once, even after a failover.
 */
export class FullStore {
  readonly #world: World
  readonly #rng: Rng
  readonly #phase: LatePhase
  #keys = 0

  constructor(world: World) {
    this.#world = world
    this.#rng = Rng.of(world.plan.seed, 'full store')
    this.#phase = new LatePhase(world, 'neighbor')
  }

  expectLocksGranted(): void {
    this.#world.checked('locks in a full store')
    this.#phase.run(() => this.#run(), this.#fail)
  }

  async #run(): Promise<void> {
    const [world, phase, rng] = [this.#world, this.#phase, this.#rng]
    const connect = (): BalsaClient => createClient(phase.process, world, world.ids, rng)
    const [data, client] = [connect(), connect()]
    const resource = rng.pick(['leases', 'memory'])
    if (resource === 'memory') this.#limitMemory()
    phase.begin(`filling the ${resource}`, STEP_MS)
    const grant = (): Promise<unknown> => data.lease({ ttlMs: DATA_TTL_MS })
    const put = (): Promise<unknown> => data.put(`${PREFIX}${this.#keys++}`.padEnd(KIB / 2, '.'), '')
    await Promise.all(Array.from({ length: WRITERS }, () => this.#fill(resource === 'memory' ? put : grant)))
    const { leaderNode } = world
    if (rng.chance(0.5) && leaderNode?.crash(false)) leaderNode.start()
    await phase.process.sleep(rng.between(0, 3000))

    phase.begin(`a lock, an election and a job after data had filled the ${resource}`, STEP_MS)
    await phase.retry(() => client.lock(`${PREFIX}lock`, () => {}))
    await phase.retry(async () => (await client.elect(`${PREFIX}election`)).resign())
    const options = { details: rng.chance(0.7), ...(rng.chance(0.5) && { lock: `${PREFIX}lock` }) }
    await phase.retry(() => client.runOnce(`${PREFIX}job`, () => {}, { rememberMs: DAY_MS, ...options }))
    const again = (): void => this.#fail('a job that was recorded in a full store ran again')
    await phase.retry(() => client.runOnce(`${PREFIX}job`, again, { rememberMs: DAY_MS, ...options }))

    phase.begin(`freeing the ${resource}`, STEP_MS)
    await phase.retry(() => data.deleteRange({ prefix: PREFIX }))
    await Promise.all([data.close(), client.close()])
  }

  async #fill(write: () => Promise<unknown>): Promise<void> {
    const isFull = (error: unknown): boolean => {
      const { diagnosis } = error as BalsaError
      if (
        error instanceof BalsaError &&
        (diagnosis === 'TOO_MANY_LEASES' || diagnosis === 'DATA_BUDGET_USED')
      )
        return true
      throw error
    }
    // A node checks its memory ten times per second, and a real budget is not overrun in that time.
    while (!(await this.#phase.retry(() => write().then(() => false, isFull))))
      await this.#phase.process.sleep(100)
  }

  #limitMemory(): void {
    const { nodes, swarm } = this.#world
    const sizes = nodes.map(({ replica, indexScale }) => replica!.machine.indexUsage.totalBytes / indexScale)
    const usedBytes = Math.max(...sizes)
    swarm!.operator.mayAddMemory = false
    for (const node of nodes) {
      node.memoryBytes = MEMORY_BYTES
      node.indexScale = indexBudgetsFor(MEMORY_BYTES).liveBytes / (2 * usedBytes + DATA_BYTES)
      if (node.crash(false)) node.start()
    }
  }

  readonly #fail = (what: string): void => this.#world.broken('reserves', what)
}
