import type { Connector } from '../../client/network/runtime.ts'
import type { Clock } from '../../common/clock.ts'
import { pause } from './waiting.ts'

/** The delay between status requests to a node, and the timeout of each request. */
const POLL_INTERVAL_MS = 100
const STATUS_TIMEOUT_MS = 700

/** The last known status of a node. */
export interface NodeView {
  readonly id: string
  /** `leader`, `follower`, `candidate`, `preCandidate`, or `unreachable` if it did not respond. */
  readonly role: string
  /** 0 if the node is unreachable. */
  readonly term: number
  /** The ID of the leader according to this node. Empty if unknown. */
  readonly leader: string
  readonly lastApplied: number
  readonly lastIndex: number
  readonly stateHash: string
}

/** The interval during which a node had a role, in milliseconds since the start of the run. */
export interface RoleSpan {
  readonly id: string
  readonly role: string
  readonly term: number
  readonly fromMs: number
  readonly toMs: number
}

interface WatcherOptions {
  /** Maps each node ID to its client address. */
  readonly endpoints: ReadonlyMap<string, string>
  readonly connector: Pick<Connector, 'status'>
  readonly clock: Clock
}

/**
 * Polls every node's status throughout the run. Nodes are polled independently, so an unresponsive one does not delay
 * the others. Records every leader seen in every term.
 */
export class Watcher {
  readonly #options: WatcherOptions
  readonly #startedAt: number
  readonly #views = new Map<string, NodeView>()
  readonly #leaders = new Map<number, Set<string>>()
  readonly #spans: RoleSpan[] = []
  readonly #since = new Map<string, number>()
  readonly #loops: Promise<void>[]
  #stopping = false

  /** Starts polling immediately. */
  constructor(options: WatcherOptions) {
    this.#options = options
    this.#startedAt = options.clock.now()
    for (const id of options.endpoints.keys()) this.#record(unreachable(id))
    this.#loops = [...options.endpoints].map(([id, endpoint]) => this.#poll(id, endpoint))
  }

  /** The status of all nodes, in the order of `endpoints`. */
  get views(): readonly NodeView[] {
    return [...this.#views.values()]
  }

  view(id: string): NodeView {
    return this.#views.get(id) ?? unreachable(id)
  }

  /** The leaders seen for each term. */
  get leaders(): ReadonlyMap<number, ReadonlySet<string>> {
    return this.#leaders
  }

  /** The leader of the latest term, if a majority follows it. */
  leader(): NodeView | undefined {
    const term = Math.max(...this.views.map((view) => view.term))
    const leader = this.views.find((view) => view.role === 'leader' && view.term === term)
    const followers = this.views.filter((view) => view.term === term && view.leader === leader?.id)
    return leader !== undefined && followers.length > this.views.length / 2 ? leader : undefined
  }

  /** The role history of all nodes so far, ordered by end time. */
  spans(): RoleSpan[] {
    const toMs = this.#now()
    const open = this.views.map(({ id, role, term }) => {
      return { id, role, term, fromMs: this.#since.get(id) ?? 0, toMs }
    })
    return [...this.#spans, ...open]
  }

  async stop(): Promise<void> {
    this.#stopping = true
    await Promise.all(this.#loops)
  }

  #now(): number {
    return this.#options.clock.now() - this.#startedAt
  }

  async #poll(id: string, endpoint: string): Promise<void> {
    const { connector, clock } = this.#options
    while (!this.#stopping) {
      const status = await connector.status(endpoint, STATUS_TIMEOUT_MS).catch(() => undefined)
      if (status === undefined || status.id !== id) this.#record(unreachable(id))
      else {
        const { role, term, leader, lastApplied, lastIndex, stateHash } = status
        this.#record({ id, role, term, leader, lastApplied, lastIndex, stateHash })
      }
      await pause(clock, POLL_INTERVAL_MS)
    }
  }

  #record(view: NodeView): void {
    const { id, role, term } = view
    const previous = this.#views.get(id)
    this.#views.set(id, view)
    if (role === 'leader') this.#leaders.set(term, (this.#leaders.get(term) ?? new Set()).add(id))
    if (previous?.role === role && previous.term === term) return
    const now = this.#now()
    if (previous) {
      const fromMs = this.#since.get(id) ?? 0
      this.#spans.push({ id, role: previous.role, term: previous.term, fromMs, toMs: now })
    }
    this.#since.set(id, now)
  }
}

function unreachable(id: string): NodeView {
  return { id, role: 'unreachable', term: 0, leader: '', lastApplied: 0, lastIndex: 0, stateHash: '' }
}
