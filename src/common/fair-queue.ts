/** The credit that a flow gets per round, in milliseconds. */
const QUANTUM_MS = 1

interface Flow<Item> {
  readonly key: unknown
  items: Item[]
  /** The index of the next item. Earlier items have been dequeued. */
  head: number
  creditMs: number
}

/**
 * A work queue that is shared between sources by cost rather than by arrival order. This is deficit round robin as in
 * FQ-CoDel (RFC 8290): a source that had nothing queued goes ahead of those that have used up their credit. Each
 * source's items stay in order.
 */
export class FairQueue<Item> {
  size = 0
  readonly #flows = new Map<unknown, Flow<Item>>()
  /** Sets serve as queues: they preserve insertion order, and remove their first element in constant time. */
  readonly #newFlows = new Set<Flow<Item>>()
  readonly #oldFlows = new Set<Flow<Item>>()
  #lastServed: Flow<Item> | undefined

  /** True if this source has queued items, or was served recently. */
  has(source: unknown): boolean {
    return this.#flows.has(source)
  }

  /** @param isUrgent whether a new source goes ahead of the busy ones. Default: true */
  push(source: unknown, item: Item, isUrgent = true): void {
    let flow = this.#flows.get(source)
    if (flow === undefined) {
      flow = { key: source, items: [], head: 0, creditMs: QUANTUM_MS }
      this.#flows.set(source, flow)
      ;(isUrgent ? this.#newFlows : this.#oldFlows).add(flow)
    }
    flow.items.push(item)
    this.size++
  }

  /** Dequeues the next item. After processing it, call `charge` with the time it took. */
  shift(): Item | undefined {
    while (this.size > 0) {
      const list = this.#newFlows.size > 0 ? this.#newFlows : this.#oldFlows
      const flow = list.values().next().value!
      const isEmpty = flow.head === flow.items.length
      if (flow.creditMs > 0 && !isEmpty) return this.#take(flow)
      list.delete(flow)
      // An empty flow is kept for one round, and until its debt is paid. Otherwise it would always return as a new
      // flow.
      if (isEmpty && flow.creditMs > 0 && list === this.#oldFlows) this.#flows.delete(flow.key)
      else this.#oldFlows.add(flow)
      if (flow.creditMs <= 0) flow.creditMs += QUANTUM_MS
    }
    return undefined
  }

  /** The source of the most recently dequeued item. */
  get lastSource(): unknown {
    return this.#lastServed?.key
  }

  /** Charges the source of the most recently dequeued item. */
  charge(milliseconds: number): void {
    if (this.#lastServed !== undefined) this.#lastServed.creditMs -= milliseconds
  }

  /** Removes and returns all items, and resets every source's credit. */
  clear(): Item[] {
    const all = [...this.#flows.values()].flatMap(({ items, head }) => items.slice(head))
    this.#flows.clear()
    this.#newFlows.clear()
    this.#oldFlows.clear()
    this.#lastServed = undefined
    this.size = 0
    return all
  }

  #take(flow: Flow<Item>): Item {
    const item = flow.items[flow.head++]!
    if (2 * flow.head >= flow.items.length) {
      flow.items = flow.items.slice(flow.head)
      flow.head = 0
    }
    this.size--
    this.#lastServed = flow
    return item
  }
}
