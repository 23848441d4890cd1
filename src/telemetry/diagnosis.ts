import type { Input, Output } from '../raft/boundary.ts'
import type { Message } from '../raft/messages.ts'
import type { LogIndex, NodeId } from '../raft/types.ts'
import type { ReplicaEvents } from '../replica/events.ts'
import { roundMs, type SlowLog } from './slow-log.ts'

export interface DiagnosisDeps {
  readonly id: NodeId
  readonly core: { readonly commitIndex: LogIndex }
  readonly events: ReplicaEvents
  readonly log: SlowLog
  /** True if requests are traced. */
  readonly isTracing?: boolean
  /** The CPU time used by the process, in milliseconds. */
  readonly cpuMs: () => number
}

const UNLOGGED_TYPES: ReadonlySet<Message['type']> = new Set([
  'append',
  'heartbeat',
  'heartbeatReply',
  'readIndex',
  'readIndexReply',
])

/** Timings for entries that the leader proposed together. Their requests all waited for the same events. */
export interface Batch {
  readonly first: LogIndex
  readonly last: LogIndex
  readonly writeId: number
  readonly proposedAt: number
  committedAt: number | undefined
  /** When each node persisted the first entry, if it did so before the commit. */
  readonly storedAt: Map<NodeId, number>
}

/**
 * Observes a driver and logs where it spends its time. It changes nothing and sets no timers, so a node behaves the
 * same without it. It subscribes only while the slow log, debug logging or tracing is enabled.
 */
export class Diagnosis {
  readonly #deps: DiagnosisDeps
  /** The append currently being timed for each follower. */
  readonly #rounds = new Map<NodeId, { readonly upTo: LogIndex; sentAt: number }>()
  /** Batches not yet applied, in log order. */
  readonly #batches: Batch[] = []
  #subscriptions: (() => void)[] = []
  #cpuMs = 0

  constructor(deps: DiagnosisDeps) {
    this.#deps = deps
    // The log level may change at any time.
    deps.events.ticked.observe(this.#updateSubscriptions.bind(this))
    this.#updateSubscriptions()
  }

  /** Returns the batch that contains this entry, until it has been applied. */
  batchOf(index: LogIndex): Batch | undefined {
    return this.#batches.find(({ first, last }) => first <= index && index <= last)
  }

  #updateSubscriptions(): void {
    const { cpuMs, events, isTracing, log } = this.#deps
    const isNeeded = log.thresholdMs < Infinity || isTracing === true || log.isDebug
    if (isNeeded === this.#subscriptions.length > 0) return
    for (const unsubscribe of this.#subscriptions.splice(0)) unsubscribe()
    this.#batches.length = 0
    this.#rounds.clear()
    if (!isNeeded) return
    this.#cpuMs = cpuMs()
    this.#subscriptions = [
      events.stepped.observe(this.#stepped.bind(this)),
      events.synced.observe(this.#synced.bind(this)),
      events.ticked.observe(this.#ticked.bind(this)),
      // The time that a follower was down says nothing about its network or disk.
      events.peerConnected.observe(() => this.#rounds.clear()),
    ]
  }

  #stepped(inputs: readonly Input[], { messages, proposed, status, write }: Output, now: number): void {
    const { core, id, log } = this.#deps
    const batches = this.#batches
    if (status !== undefined) this.#rounds.clear()
    for (const input of inputs) {
      if (input.type === 'message') this.#received(input.message, now)
      else if (input.type === 'persisted') this.#stored(id, 'writeId', input.writeId, now)
      else if (input.type === 'applied')
        while (batches.length > 0 && batches[0]!.last <= input.upTo) batches.shift()
      else if (input.type === 'compact') log.debug('trimming the log', { upTo: input.upTo })
      else if (input.type === 'fetched')
        log.debug('read entries from disk', { from: input.fetch.from, entries: input.entries.length })
    }
    for (const batch of batches) {
      if (batch.first > core.commitIndex) break
      batch.committedAt ??= now
    }
    if (proposed !== undefined) {
      const { first, count } = proposed
      // Batches from an earlier term may have been overwritten.
      while (batches.length > 0 && batches.at(-1)!.last >= first) batches.pop()
      const last = first + count - 1
      batches.push({
        first,
        last,
        writeId: write!.id,
        proposedAt: now,
        committedAt: undefined,
        storedAt: new Map(),
      })
    }
    for (const message of messages) {
      if (message.type !== 'append' || message.entries.length === 0 || this.#rounds.has(message.to)) continue
      this.#rounds.set(message.to, { upTo: message.prevLogIndex + message.entries.length, sentAt: now })
    }
  }

  /** Records that a node has persisted the batches whose `field` is at most `upTo`. */
  #stored(node: NodeId, field: 'first' | 'writeId', upTo: number, now: number): void {
    for (const batch of this.#batches) {
      if (batch[field] > upTo) break
      if (batch.committedAt === undefined && !batch.storedAt.has(node)) batch.storedAt.set(node, now)
    }
  }

  #synced(ms: number): void {
    const { log } = this.#deps
    if (ms > log.thresholdMs) log.slow('disk write', ms, 'the disk to sync the log')
    else if (log.isDebug) log.debug('synced the log', { ms: roundMs(ms) })
  }

  /** CPU time since the last tick distinguishes a busy process from one that was not scheduled. */
  #ticked(lateMs: number): void {
    const { cpuMs, log } = this.#deps
    const before = this.#cpuMs
    this.#cpuMs = cpuMs()
    if (lateMs <= log.thresholdMs) return
    // Followers are not to blame for this node's pause.
    for (const round of this.#rounds.values()) round.sentAt += lateMs
    const usedMs = this.#cpuMs - before
    const cause =
      usedMs > lateMs / 2 ? 'CPU-bound work or garbage collection' : 'the OS to schedule this process'
    log.slow('pause', lateMs, cause, { cpuMs: roundMs(usedMs) })
  }

  #received(message: Message, now: number): void {
    const { log } = this.#deps
    const { from: peer, term, type } = message
    if (UNLOGGED_TYPES.has(type)) return
    if (type !== 'appendReply') {
      const granted = 'granted' in message ? message.granted : undefined
      log.debug('received an election message', { type, peer, term, granted })
    } else if (!message.success) {
      log.debug('a follower rejected entries', { peer, term, conflictIndex: message.conflictIndex })
    } else {
      this.#stored(peer, 'first', message.matchIndex, now)
      const round = this.#rounds.get(peer)
      if (round === undefined || message.matchIndex < round.upTo) return
      this.#rounds.delete(peer)
      const ms = now - round.sentAt
      if (ms > log.thresholdMs)
        log.slow('round', ms, `the network and ${peer}'s disk`, { peer, index: round.upTo })
    }
  }
}
