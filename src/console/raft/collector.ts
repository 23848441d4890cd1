import type { NodeId } from '../../raft/types.ts'
import type { UnaryHandler } from '../../rpc/unary-call.ts'
import type { UnaryMethod } from '../../wire/services.ts'
import { eventKey, type Report } from './recorder.ts'
import type { Election, ElectionEvent, RaftOverview, ShownNode } from './types.ts'

/** Requests within this interval share one overview, so additional tabs add no load on the other nodes. */
export const CACHE_MS = 400

const MAX_ELECTIONS = 8

/** Requests a node's report over the peer port. The response is JSON, because it is only forwarded to a browser. */
export const REPORT: UnaryMethod<void, Report> = Object.freeze({
  path: '/balsa.console.v1.Raft/Report',
  requestSerialize: () => new Uint8Array(0),
  responseDeserialize: (bytes: Buffer) => JSON.parse(bytes.toString()) as Report,
})

/** Handles `REPORT`. */
export function reportHandler(report: () => Report): UnaryHandler {
  return (call) => call.respond(Buffer.from(JSON.stringify(report())))
}

export interface Member extends Pick<ShownNode, 'id' | 'voter' | 'clientAddress'> {
  readonly connected: boolean
}

export interface CollectorDeps {
  readonly self: NodeId
  /** Lists all nodes, including this one. */
  readonly members: () => readonly Member[]
  /** Fetches a node's report. Rejects after a short timeout. */
  readonly fetchReport: (id: NodeId) => Promise<Report>
  /** Returns milliseconds since the Unix epoch. */
  readonly now: () => number
}

/**
 * Combines the reports of all nodes into one overview, with times converted to this node's clock. Runs only on
 * demand.
 */
export class RaftCollector {
  readonly #deps: CollectorDeps
  /** Each member's latest report, and how far ahead its clock is. */
  readonly #reports = new Map<NodeId, { readonly report: Report; readonly aheadMs: number }>()
  #last: { readonly overview: Promise<RaftOverview>; until: number } | undefined

  constructor(deps: CollectorDeps) {
    this.#deps = deps
  }

  overview(): Promise<RaftOverview> {
    const now = this.#deps.now()
    if (this.#last === undefined || now >= this.#last.until) {
      const overview = this.#collect().finally(() => (this.#last!.until = now + CACHE_MS))
      this.#last = { overview, until: Infinity }
    }
    return this.#last.overview
  }

  async #collect(): Promise<RaftOverview> {
    const members = this.#deps.members().toSorted((a, b) => a.id.localeCompare(b.id, 'en', { numeric: true }))
    for (const id of this.#reports.keys())
      if (!members.some((member) => member.id === id)) this.#reports.delete(id)
    const nodes = await Promise.all(
      members.map(async ({ connected, ...member }): Promise<ShownNode> => {
        const contact = connected ? await this.#poll(member.id) : 'down'
        return { ...member, contact, state: this.#reports.get(member.id)?.report.state }
      }),
    )
    return { self: this.#deps.self, now: this.#deps.now(), nodes, elections: this.#elections() }
  }

  async #poll(id: NodeId): Promise<'up' | 'silent'> {
    const { fetchReport, now } = this.#deps
    try {
      const requestedAt = now()
      const report = await fetchReport(id)
      // The report was created between the request and the response. The offset estimate changes only if it
      // contradicts that, so network jitter does not affect the times on the page.
      const before = this.#reports.get(id)?.aheadMs ?? 0
      const aheadMs = Math.min(Math.max(before, report.now - now()), report.now - requestedAt)
      this.#reports.set(id, { report: shiftBack(report, aheadMs), aheadMs })
      return 'up'
    } catch {
      return 'silent'
    }
  }

  #elections(): Election[] {
    const merged = new Map<string, ElectionEvent>()
    for (const [id, { report }] of this.#reports) {
      for (const event of report.events) {
        const key = eventKey(event)
        // Prefer the sender's record of when a message was sent.
        if (event.node === id || !merged.has(key)) merged.set(key, event)
      }
    }
    const all = [...merged.values()].sort((a, b) => a.at - b.at)
    const terms = [...new Set(all.map(({ term }) => term))].sort((a, b) => b - a)
    return terms.slice(0, MAX_ELECTIONS).map((term) => {
      const events = all.filter((event) => event.term === term)
      const winner =
        events.find(({ type }) => type === 'leader')?.node ??
        events.find(({ type }) => type === 'follower')?.other
      return { term, winner, events }
    })
  }
}

/** Shifts all times in a report back by `ms`. */
function shiftBack({ now, state, events }: Report, ms: number): Report {
  const entries = state.entries.map((entry) => ({
    ...entry,
    times: Object.fromEntries(Object.entries(entry.times).map(([stage, at]) => [stage, at - ms])),
  }))
  return {
    now: now - ms,
    state: { ...state, entries },
    events: events.map((event) => ({ ...event, at: event.at - ms })),
  }
}
