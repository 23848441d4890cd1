import type { BalsaClient } from '../../src/index.ts'

/** How often the cluster is polled. */
const POLL_MS = 100

/** A node's state in a timeline. `down` means that it was killed and has not reconnected to the leader yet. */
export type NodeState = 'leader' | 'voter' | 'learner' | 'down'

/** A period in which a node was in one state, in milliseconds since the start. */
export interface Span {
  readonly id: string
  readonly state: NodeState
  readonly fromMs: number
  toMs: number
}

export interface TimelineSource {
  /** The current nodes, and whether their processes are running. */
  readonly nodes: () => readonly { readonly id: string; readonly running: boolean }[]
  /** The number of writes that have been acknowledged so far. */
  readonly acknowledged: () => number
  readonly client: Pick<BalsaClient, 'members'>
}

/** Records membership, outages and acknowledged writes over time. */
export class Timeline {
  readonly #source: TimelineSource
  readonly #startedAt = performance.now()
  readonly #timer: NodeJS.Timeout
  /** The last span of each node that is still a member. */
  readonly #open = new Map<string, Span>()
  #roles: ReadonlyMap<string, NodeState> = new Map()
  readonly #down = new Set<string>()
  #isFetching = false
  readonly spans: Span[] = []
  /** The number of acknowledged writes at each poll. */
  readonly writes: { readonly atMs: number; readonly total: number }[] = []

  constructor(watched: TimelineSource) {
    this.#source = watched
    this.#timer = setInterval(() => this.#poll(), POLL_MS)
  }

  /** The longest time without an acknowledged write, in milliseconds. */
  get longestGapMs(): number {
    let [longest, since] = [0, 0]
    for (const [i, { atMs, total }] of this.writes.entries()) {
      if (i > 0 && total > this.writes[i - 1]!.total) since = atMs
      longest = Math.max(longest, atMs - since)
    }
    return longest
  }

  end(): void {
    clearInterval(this.#timer)
  }

  #poll(): void {
    const atMs = performance.now() - this.#startedAt
    this.writes.push({ atMs, total: this.#source.acknowledged() })
    void this.#fetchRoles()
    const there = new Set<string>()
    for (const { id, running } of this.#source.nodes()) {
      const role = this.#roles.get(id)
      if (role === undefined) continue
      there.add(id)
      if (!running) this.#down.add(id)
      const state = this.#down.has(id) ? 'down' : role
      const open = this.#open.get(id)
      if (open !== undefined) open.toMs = atMs
      if (open?.state === state) continue
      const span = { id, state, fromMs: atMs, toMs: atMs }
      this.#open.set(id, span)
      this.spans.push(span)
    }
    for (const id of this.#open.keys()) if (!there.has(id)) this.#open.delete(id)
  }

  /** Without a leader the request fails, and all nodes keep their roles. */
  async #fetchRoles(): Promise<void> {
    if (this.#isFetching) return
    this.#isFetching = true
    try {
      const members = await this.#source.client.members({ timeoutMs: 1000 })
      this.#roles = new Map(
        members.map(({ id, leader, voter }) => [id, leader ? 'leader' : voter ? 'voter' : 'learner']),
      )
      for (const { id, connected } of members) if (connected) this.#down.delete(id)
    } catch {
      // Retried at the next poll.
    }
    this.#isFetching = false
  }
}
