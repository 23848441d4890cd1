import { LONG_ROUND_TRIP_MS } from '../../../src/replica/reads/read-pacer.ts'
import { Rng } from '../engine/rng.ts'
import type { SimulatedNode } from '../node.ts'
import type { World } from '../world.ts'

const BURST_READS = 30

/** The mean pauses between two reads of a burst, and between two bursts, in milliseconds. */
const READ_PAUSE_MS = 12
const BURST_PAUSE_MS = 2500

/**
 * On a slow network, sends bursts of reads to random nodes while faults are injected, because the clients' reads
 * rarely overlap enough to be pipelined. They are not part of the history: the invariants check their read indexes.
 */
export class ReadBursts {
  hasStarted = false
  readonly #world: World
  /** For each read without a response, whether its process still runs. */
  readonly #pending = new Set<() => boolean>()

  constructor(world: World) {
    this.#world = world
  }

  get isDone(): boolean {
    return ![...this.#pending].some((isRunning) => isRunning())
  }

  start(): void {
    const { events, nodes, plan } = this.#world
    if (2 * plan.latencyMs < LONG_ROUND_TRIP_MS) return
    const rng = Rng.of(plan.seed, 'read bursts')
    for (let at = BURST_PAUSE_MS; at < plan.troubleMs; at += rng.exponential(BURST_PAUSE_MS)) {
      const node = rng.pick(nodes)
      for (let i = 0; i < BURST_READS; i++, at += rng.exponential(READ_PAUSE_MS))
        events.schedule(at, () => this.#read(node))
    }
  }

  #read(node: SimulatedNode): void {
    const { store } = node
    if (store === undefined) return
    const isRunning = (): boolean => node.store === store
    const end = (): void => void this.#pending.delete(isRunning)
    this.hasStarted = true
    this.#pending.add(isRunning)
    const body = { keys: [Buffer.from('k0')], consistency: 'linearizable', revision: 0 } as const
    store.read({ body, succeed: end, fail: end })
  }
}
