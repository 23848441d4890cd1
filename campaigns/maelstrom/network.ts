import type { Envelope } from '../../src/tools/maelstrom/protocol.ts'
import type { Rng } from '../sim/engine/rng.ts'

export const LATENCIES = ['constant', 'uniform', 'exponential'] as const
export type LatencyDistribution = (typeof LATENCIES)[number]

export interface NetworkOptions {
  readonly rng: Rng
  /** The mean latency between nodes. Client messages have none. */
  readonly latencyMs: number
  readonly distribution: LatencyDistribution
  /** The fraction of messages between nodes that are lost, from 0 to 1. */
  readonly loss: number
}

type Receiver = (envelope: Envelope) => void

/** Maelstrom's network: delays each message independently, so that they get reordered, and drops some. */
export class Network {
  readonly #options: NetworkOptions
  readonly #nodes = new Map<string, Receiver>()
  readonly #clients = new Map<string, Receiver>()
  /** For each receiver, the senders whose messages are dropped. */
  #blocked: ReadonlyMap<string, ReadonlySet<string>> = new Map()
  /** Messages between nodes. */
  sent = 0

  constructor(options: NetworkOptions) {
    this.#options = options
  }

  addNode(id: string, receive: Receiver): void {
    this.#nodes.set(id, receive)
  }

  addClient(id: string, receive: Receiver): void {
    this.#clients.set(id, receive)
  }

  /** Drops messages from the given senders to each receiver, replacing any previous partition. */
  partition(blocked: ReadonlyMap<string, ReadonlySet<string>>): void {
    this.#blocked = blocked
  }

  heal(): void {
    this.#blocked = new Map()
  }

  send(envelope: Envelope): void {
    const { src, dest } = envelope
    const client = this.#clients.get(dest)
    if (client !== undefined) return client(envelope)
    const node = this.#nodes.get(dest)
    if (node === undefined) throw new Error(`${src} sent a message to unknown destination ${dest}`)
    if (this.#clients.has(src)) return node(envelope)
    this.sent++
    const { rng, loss } = this.#options
    const isLost = rng.chance(loss)
    const delay = this.#randomLatency()
    if (isLost) return
    setTimeout(() => {
      if (!this.#blocked.get(dest)?.has(src)) node(envelope)
    }, delay)
  }

  #randomLatency(): number {
    const { rng, latencyMs, distribution } = this.#options
    switch (distribution) {
      case 'constant':
        return latencyMs
      case 'uniform':
        return rng.between(0, 2 * latencyMs)
      case 'exponential':
        return rng.exponential(latencyMs)
    }
  }
}
