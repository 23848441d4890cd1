/** The writes to one object, in order, named after their watch events. */
export const WRITES = ['ADDED', 'MODIFIED', 'DELETED'] as const
export type Write = (typeof WRITES)[number]

interface ObjectHistory {
  /** The time of each successful write's response. */
  readonly acknowledgedAt: number[]
  readonly events: { readonly type: Write; readonly at: number }[]
  /** A write that failed may still take effect. */
  hasFailedWrite: boolean
}

/** Compares the responses to writes with what reads and watches report. Each object has one writer, which stops at a failure. */
export class History {
  /** The objects with a write that was lost or applied twice, and the evidence. */
  readonly anomalies = new Map<string, string>()
  readonly #objects = new Map<string, ObjectHistory>()

  wrote(name: string, status: number, at: number): void {
    const object = this.#historyOf(name)
    if (status < 300) object.acknowledgedAt.push(at)
    else object.hasFailedWrite = true
    // Every write is conditional, so it conflicts with its own repetition, or with the loss of its predecessor.
    if (status === 404 || status === 409)
      this.anomalies.set(name, `the write for ${WRITES[object.acknowledgedAt.length]} returned ${status}`)
  }

  /** @param found the last write that the object shows, or undefined if it does not exist */
  read(name: string, found: Write | undefined): void {
    const { acknowledgedAt, hasFailedWrite } = this.#historyOf(name)
    const states = [undefined, 'ADDED', 'MODIFIED', undefined]
    const expected = states[acknowledgedAt.length]
    if (found !== expected && !(hasFailedWrite && found === states[acknowledgedAt.length + 1]))
      this.anomalies.set(name, `read ${found ?? 'nothing'}, expected ${expected ?? 'nothing'}`)
  }

  /** @param found all objects that exist once the writers have stopped */
  listed(found: ReadonlyMap<string, Write>): void {
    for (const name of this.#objects.keys()) this.read(name, found.get(name))
  }

  watched(name: string, type: Write, at: number): void {
    const { events } = this.#historyOf(name)
    const last = events.at(-1)?.type
    if (last !== undefined && WRITES.indexOf(type) <= WRITES.indexOf(last))
      this.anomalies.set(name, `a watch reported ${type} after ${last}`)
    events.push({ type, at })
  }

  /** For the successful writes: how many have no event yet, and the longest wait for one so far. */
  deliveries(now: number): { missingEvents: number; maxEventDelayMs: number } {
    let missingEvents = 0
    let maxEventDelayMs = 0
    for (const { acknowledgedAt, events } of this.#objects.values()) {
      for (const [index, at] of acknowledgedAt.entries()) {
        const event = events.find(({ type }) => type === WRITES[index])
        if (event === undefined) missingEvents++
        maxEventDelayMs = Math.max(maxEventDelayMs, (event?.at ?? now) - at)
      }
    }
    return { missingEvents, maxEventDelayMs }
  }

  #historyOf(name: string): ObjectHistory {
    const object = this.#objects.get(name) ?? { acknowledgedAt: [], events: [], hasFailedWrite: false }
    this.#objects.set(name, object)
    return object
  }
}
