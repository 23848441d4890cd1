import type { Input, Output } from '../../raft/boundary.ts'
import type { Message } from '../../raft/messages.ts'
import type { LogIndex, NodeId } from '../../raft/types.ts'
import { RequestTimeline, type TimelineParts } from './request-timeline.ts'
import { rounded } from './slow-log.ts'

export interface DiagnosisParts extends TimelineParts {
  /** The processor time that the process has used, in milliseconds. */
  readonly cpuMs: () => number
}

/** Watches a driver and logs where its time goes. It changes nothing and sets no timers, so a node acts the same without it. */
export class Diagnosis {
  readonly requests: RequestTimeline
  readonly #parts: DiagnosisParts
  /** For each follower, the one append that is being timed. */
  readonly #rounds = new Map<NodeId, { readonly upTo: LogIndex; readonly sentAt: number }>()
  #cpuMs: number

  constructor(parts: DiagnosisParts) {
    this.#parts = parts
    this.requests = new RequestTimeline(parts)
    this.#cpuMs = parts.cpuMs()
  }

  /** The core has taken a step. */
  stepped(input: Input, output: Output, commitIndex: LogIndex): void {
    const { clock, log } = this.#parts
    this.requests.stepped(input, output, commitIndex)
    if (output.status !== undefined) this.#rounds.clear()
    if (input.type === 'message') this.#received(input.message)
    else if (input.type === 'compact') log.debug('cutting the log', { upTo: input.upTo })
    else if (input.type === 'fetched')
      log.debug('read entries from disk', { from: input.fetch.from, entries: input.entries.length })
    for (const message of output.messages) {
      if (message.type !== 'append' || message.entries.length === 0 || this.#rounds.has(message.to)) continue
      this.#rounds.set(message.to, {
        upTo: message.prevLogIndex + message.entries.length,
        sentAt: clock.now(),
      })
    }
  }

  /** A synced write of the log has taken this long. */
  logWritten(ms: number): void {
    const { log } = this.#parts
    if (ms > log.limitMs) log.slow('disk write', ms, 'the disk to sync the log')
    else log.debug('synced the log', { ms: rounded(ms) })
  }

  /**
   * The driver counts time, this long after its timer was due; negative if before. The processor time since it last did tells a busy
   * process from one that did not run.
   */
  woke(lateMs: number): void {
    const { cpuMs, log } = this.#parts
    const before = this.#cpuMs
    this.#cpuMs = cpuMs()
    if (lateMs <= log.limitMs) return
    const usedMs = this.#cpuMs - before
    const cause =
      usedMs > lateMs / 2 ? 'its own work or garbage collection' : 'the machine to run this process'
    log.slow('pause', lateMs, cause, { cpuMs: rounded(usedMs) })
  }

  #received(message: Message): void {
    const { clock, log } = this.#parts
    const { from: peer, term, type } = message
    if (type === 'append' || type === 'heartbeat' || type === 'heartbeatReply') return
    if (type !== 'appendReply') {
      const granted = 'granted' in message ? message.granted : undefined
      log.debug('received a message of an election', { type, peer, term, granted })
    } else if (!message.success) {
      log.debug('a follower rejected entries', { peer, term, conflictIndex: message.conflictIndex })
    } else {
      const round = this.#rounds.get(peer)
      if (round === undefined || message.matchIndex < round.upTo) return
      this.#rounds.delete(peer)
      const ms = clock.now() - round.sentAt
      if (ms > log.limitMs)
        log.slow('round', ms, `the network and the disk of ${peer}`, { peer, index: round.upTo })
    }
  }
}
