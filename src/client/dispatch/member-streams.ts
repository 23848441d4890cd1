import type { Holdings } from '../../wire/exchange/fast-writes.ts'
import type { ServerResponse } from '../../wire/exchange/frames.ts'
import { mayBeSame } from '../../wire/admin/kinship.ts'
import type { Runtime } from '../network/runtime.ts'
import { HELLO_TIMEOUT_MS, MAX_PROBE_DELAY_MS } from '../search/timing.ts'
import type { TopologyUpdater } from '../search/updater.ts'
import { NodeStream, type NodeStreamEvents } from './node-stream.ts'

export interface MemberEvents extends Pick<NodeStreamEvents, 'responded' | 'held'> {
  /** The stream has closed, or has gone quiet with a response outstanding. */
  failed(stream: NodeStream): void
}

/**
 * One stream to each member, for fast write copies and for reads that do not need the leader. The streams are opened
 * on the first such call. If a node is unreachable, its copy is dropped, and the write takes as long as a normal one.
 */
export class MemberStreams implements NodeStreamEvents {
  readonly #updater: TopologyUpdater
  readonly #runtime: Runtime
  readonly #events: MemberEvents
  /** Keyed by address. */
  readonly #streams = new Map<string, NodeStream>()
  #closed = false

  constructor(updater: TopologyUpdater, runtime: Runtime, events: MemberEvents) {
    this.#updater = updater
    this.#runtime = runtime
    this.#events = events
  }

  /** Includes streams that have not received a hello yet. */
  get streams(): Iterable<NodeStream> {
    return this.#streams.values()
  }

  /**
   * Sends a copy of a write to every node except the leader. Returns false if none of them is connected.
   *
   * @param size the request size in bytes
   * @param leader the stream to the leader
   */
  copy(id: number, command: Uint8Array, size: number, leader: NodeStream): boolean {
    const { leader: hint } = leader.hello!
    let isSent = false
    for (const stream of this.#streams.values()) {
      const { hello } = stream
      if (hello === undefined || hello.nodeId === hint?.id || stream.congested) continue
      if (!mayBeSame(hello, leader.hello!)) continue
      stream.add({ id, body: { type: 'hold', command } }, size)
      isSent = true
    }
    return isSent
  }

  /** Sends the buffered requests. */
  flush(): void {
    for (const stream of this.#streams.values()) stream.flush()
  }

  /** Opens any missing streams, except at addresses that are avoided. */
  open(): void {
    if (this.#closed) return
    const { clock, connector } = this.#runtime
    const { topology } = this.#updater
    this.#updater.probe()
    for (const endpoint of topology.addresses) {
      if (this.#streams.has(endpoint) || topology.isAvoided(endpoint)) continue
      const { hello, observedAt } = topology.get(endpoint)
      const startedAt = clock.now()
      // After a while, another node may respond there.
      if (this.#reaches(hello?.nodeId) && startedAt < observedAt + MAX_PROBE_DELAY_MS) continue
      const timeoutMs = topology.timeoutMs(endpoint, HELLO_TIMEOUT_MS)
      this.#streams.set(endpoint, new NodeStream({ endpoint, startedAt }, connector, clock, timeoutMs, this))
    }
  }

  /** Drops all streams, because a restored cluster has replaced theirs. */
  reset(): void {
    for (const stream of this.#streams.values()) stream.close()
    this.#streams.clear()
  }

  close(): void {
    this.#closed = true
    this.reset()
  }

  // ---- stream events ----

  greeted(stream: NodeStream): void {
    const isForeign = this.#updater.greeted(stream) !== undefined
    if (!isForeign && !this.#reaches(stream.hello!.nodeId, stream)) return
    stream.close()
    this.#streams.delete(stream.target.endpoint)
  }

  helloChanged(stream: NodeStream): void {
    this.#updater.greeted(stream)
  }

  held(stream: NodeStream, holdings: readonly Holdings[]): void {
    this.#events.held(stream, holdings)
  }

  responded(stream: NodeStream, responses: readonly ServerResponse[]): void {
    this.#events.responded(stream, responses)
  }

  quiet(stream: NodeStream): void {
    this.#updater.observe(stream.target.endpoint, 'silent')
    this.#events.failed(stream)
  }

  revived(stream: NodeStream): void {
    this.#updater.observe(stream.target.endpoint, 'responding')
  }

  lost(stream: NodeStream, _error: Error, silent: boolean): void {
    this.#streams.delete(stream.target.endpoint)
    this.#updater.lost(stream, silent)
    this.#events.failed(stream)
  }

  drained(): void {}

  #reaches(id: string | undefined, except?: NodeStream): boolean {
    return (
      id !== undefined && [...this.streams].some((other) => other !== except && other.hello?.nodeId === id)
    )
  }
}
