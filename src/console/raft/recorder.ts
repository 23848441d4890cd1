import type { Input, Output, RoleStatus } from '../../raft/boundary.ts'
import type { Message } from '../../raft/messages.ts'
import type { NodeView, RaftNode } from '../../raft/node.ts'
import { EntryKind, type LogEntry, type LogIndex } from '../../raft/types.ts'
import type { ReplicaEvents } from '../../replica/events.ts'
import { decodeCommand } from '../../wire/log/command.ts'
import type { Operation } from '../../wire/types.ts'
import { type ElectionEvent, type ServerState, SHOWN_ENTRIES, STAGES, type StageTimes } from './types.ts'

/** The maximum number of events that a node keeps. A three-node election produces about ten per node. */
export const MAX_EVENTS = 128

/** How long entries are timed after each report. */
export const TIMING_WINDOW_MS = 3000

/** Commands larger than this are not decoded just to get their name. */
const MAX_DECODED_BYTES = 16 * 1024

type RecordedCore = Pick<RaftNode, 'newestEntries' | 'view'>

/** A node's report of its own state. All times are from its own clock. */
export interface Report {
  readonly now: number
  readonly state: ServerState
  readonly events: readonly ElectionEvent[]
}

/**
 * Records the Raft core's inputs and outputs for the console.
 *
 * Elections are rare and finish before anyone could open the page, so they are always recorded. Other steps are
 * frequent, so the recorder subscribes to them only while reports are being requested, or while an election may still
 * prove unnecessary.
 */
export class RaftRecorder {
  /** The recorder's clock, in milliseconds since the Unix epoch. */
  readonly now: () => number
  readonly #id: string
  readonly #core: RecordedCore
  readonly #topics: Pick<ReplicaEvents, 'applied' | 'stepped'>
  /** The functions that end the current subscriptions. */
  readonly #subscriptions: (() => void)[] = []
  /** Oldest first. Duplicates are dropped; otherwise, a node campaigning alone would evict all other events. */
  readonly #events = new Map<string, ElectionEvent>()
  /** The terms of this node's latest requests. A rejection does not carry the term of the request. */
  readonly #requestedTerms = { preVoteReply: 0, voteReply: 0 }
  readonly #times = new Map<LogIndex, StageTimes>()
  #status: RoleStatus
  #newestTerm = 0
  #watch: { until: number; reached: ServerState['reached'] } | undefined

  constructor(core: RecordedCore, events: ReplicaEvents, now: () => number) {
    const view = core.view()
    this.#id = view.id
    this.#core = core
    this.#topics = events
    this.now = now
    this.#status = view
    events.election.observe((input, output) => this.#recordElection(input, output))
  }

  #recordElection(input: Input, output: Output): void {
    const received = input.type === 'message' ? input.message : undefined
    if (received !== undefined) this.#recordMessage(received, undefined)
    else if (input.type === 'linkLost' && input.peer === this.#status.leader)
      this.#record({ type: 'leaderLost', term: this.#status.term + 1, node: this.#id, other: input.peer })
    if (output.status !== undefined) this.#recordStatus(output.status)
    for (const message of output.messages) this.#recordMessage(message, received)
    for (const message of output.messagesAfterWrite) this.#recordMessage(message, received)
    this.#updateSubscription()
  }

  readonly #onStep = (inputs: readonly Input[], output: Output): void => {
    const received = inputs.flatMap((input) => (input.type === 'message' ? [input.message] : []))
    const { term, transferring } = this.#status
    const hasLeader = [...received, ...output.messages].some(
      (sent) => sent.type === 'heartbeat' && sent.term === term,
    )
    if (hasLeader && term < this.#newestTerm && !transferring) this.#forgetAfter(term)
    this.#timeEntries(output)
    this.#updateSubscription()
  }

  /** On an idle node, the core's next step comes only with the next heartbeat. */
  readonly #onApplied = ({ index }: LogEntry): void => {
    const times = this.#times.get(index)
    if (times !== undefined) times.applied = this.now()
  }

  #updateSubscription(): void {
    const { applied, stepped } = this.#topics
    const isNeeded = this.#watch !== undefined || this.#newestTerm > this.#status.term
    if (!isNeeded) for (const unsubscribe of this.#subscriptions.splice(0)) unsubscribe()
    else if (this.#subscriptions.length === 0)
      this.#subscriptions.push(stepped.observe(this.#onStep), applied.observe(this.#onApplied))
  }

  /** Returns the state and events, and enables entry timing for a while. */
  report(): Report {
    const now = this.now()
    const view = this.#core.view()
    const reached = reachedIn(view)
    this.#watch = { until: now + TIMING_WINDOW_MS, reached }
    this.#updateSubscription()
    const entries = this.#core.newestEntries(SHOWN_ENTRIES).map(({ index, term, entry }) => ({
      index,
      term,
      kind: entry === undefined ? '' : kindOf(entry),
      times: { ...this.#times.get(index) },
    }))
    const followers = view.followers.map(({ id, matchIndex, nextIndex }) => ({ id, matchIndex, nextIndex }))
    const state = { ...view.hardState, role: view.role, leader: view.leader, reached, entries, followers }
    return { now, state, events: [...this.#events.values()] }
  }

  /** Both sides record a vote, so it is still known if one of them goes down. */
  #recordMessage(message: Message, cause: Message | undefined): void {
    switch (message.type) {
      case 'preVote':
      case 'vote': {
        const { type, term, from: node, to: other } = message
        if (node === this.#id) this.#requestedTerms[`${type}Reply`] = term
        // Only the sender of a pre-vote learns that it was unnecessary, so only the sender can discard it.
        else if (type === 'preVote') return
        return this.#record({ type, term, node, other })
      }
      case 'preVoteReply':
      case 'voteReply': {
        const { type, granted, from: node, to: other } = message
        const term = granted ? message.term : (cause?.term ?? this.#requestedTerms[type])
        return this.#record({ type, term, node, other, granted })
      }
      case 'timeoutNow':
        return this.#record({
          type: 'timeoutNow',
          term: message.term + 1,
          node: message.from,
          other: message.to,
        })
      default:
        return
    }
  }

  #recordStatus(status: RoleStatus): void {
    const { role, term, leader } = status
    const before = this.#status
    this.#status = status
    if (role === before.role && term === before.term && leader === before.leader) return
    const node = this.#id
    if (role !== 'follower')
      this.#record({ type: role, term: role === 'preCandidate' ? term + 1 : term, node })
    else if (leader !== undefined) this.#record({ type: role, term, node, other: leader })
  }

  /**
   * The leader of `term` turned out to be alive. Discards the pre-votes against it, which are not part of the next
   * election.
   */
  #forgetAfter(term: number): void {
    for (const [key, event] of this.#events) if (event.term > term) this.#events.delete(key)
    this.#newestTerm = term
  }

  #record(event: Omit<ElectionEvent, 'at'>): void {
    const key = eventKey(event)
    const known = this.#events.get(key)
    // Record a duplicate only if a rejection has turned into a grant.
    if (known !== undefined && (known.granted || !event.granted)) return
    this.#newestTerm = Math.max(this.#newestTerm, event.term)
    this.#events.set(key, { ...event, at: this.now() })
    if (this.#events.size > MAX_EVENTS) this.#events.delete(this.#events.keys().next().value!)
  }

  #timeEntries({ write }: Output): void {
    const watch = this.#watch
    if (watch === undefined) return
    const now = this.now()
    if (now > watch.until) {
      this.#watch = undefined
      return this.#times.clear()
    }
    const reached = reachedIn(this.#core.view())
    const hidden = reached.appended - SHOWN_ENTRIES
    // New entries replace any at the same indexes.
    const kept = (write?.entries[0]?.index ?? Infinity) - 1
    if (write !== undefined)
      for (const index of this.#times.keys()) if (index <= hidden || index > kept) this.#times.delete(index)
    for (const stage of STAGES) {
      const done = Math.max(hidden, Math.min(watch.reached[stage], kept))
      for (let index = done + 1; index <= reached[stage]; index++) {
        const times = this.#times.get(index) ?? {}
        times[stage] ??= now
        this.#times.set(index, times)
      }
    }
    watch.reached = reached
  }
}

/** Returns a key that is the same for an event and its duplicates, regardless of which node recorded them. */
export function eventKey({ term, type, node, other }: Omit<ElectionEvent, 'at'>): string {
  return JSON.stringify([term, type, node, other])
}

function reachedIn({
  lastIndex,
  persistedIndex,
  commitIndex,
  lastApplied,
}: NodeView): ServerState['reached'] {
  return { appended: lastIndex, stored: persistedIndex, committed: commitIndex, applied: lastApplied }
}

const KINDS: Readonly<Record<EntryKind, string>> = Object.freeze({
  [EntryKind.NoOp]: 'no-op',
  [EntryKind.Command]: 'write',
  [EntryKind.Configuration]: 'config',
  [EntryKind.Session]: 'session',
  [EntryKind.Time]: 'time',
  [EntryKind.FeatureLevel]: 'level',
  [EntryKind.Expiry]: 'expiry',
  [EntryKind.Recovery]: 'recovery',
  [EntryKind.ArchiveOrStandby]: 'mirroring',
})

const SHORT_NAMES: Readonly<Partial<Record<Operation['type'], string>>> = Object.freeze({
  putMany: 'put',
  transaction: 'txn',
  grantLease: 'lease',
  revokeLease: 'revoke',
})

function kindOf({ kind, data }: LogEntry): string {
  if (kind !== EntryKind.Command || data.length > MAX_DECODED_BYTES) return KINDS[kind]
  try {
    const { type } = decodeCommand(data).operation
    return SHORT_NAMES[type] ?? type
  } catch {
    return KINDS[kind] // The state machine reports commands that cannot be decoded.
  }
}
