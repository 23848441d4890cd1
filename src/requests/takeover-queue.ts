import type { Clock } from '../clock.ts'
import type { Replica } from '../replica/replica.ts'
import type { Request } from './request.ts'

const POLL_MS = 5

export const MAX_QUEUED_REQUESTS = 16_384
const MAX_QUEUED_BYTES = 64 * 1024 * 1024

export interface TakeoverQueueDeps {
  readonly replica: Pick<Replica, 'isStopping' | 'machine' | 'status'>
  readonly clock: Clock
}

/**
 * Holds the requests with a password or a token while this node takes over as leader. Until it has applied its
 * predecessor's entries, it could accept credentials that are already revoked. A log entry has only the user's name, so
 * the state machine cannot catch that. Reads need not wait, because the router authenticates them again afterward.
 */
export class TakeoverQueue {
  readonly #deps: TakeoverQueueDeps
  readonly #attempt: (request: Request) => void
  readonly #requests: Request[] = []
  #bytes = 0

  constructor(deps: TakeoverQueueDeps, attempt: (request: Request) => void) {
    this.#deps = deps
    this.#attempt = attempt
  }

  get isFull(): boolean {
    return this.#requests.length >= MAX_QUEUED_REQUESTS || this.#bytes >= MAX_QUEUED_BYTES
  }

  /** No request overtakes those that wait, so that the writes of a session stay in order. */
  mustWait({ method }: Request): boolean {
    if (method.kind === 'read' || method.class === 'probe') return false
    return this.#requests.length > 0 || this.#isTakingOver
  }

  add(request: Request): void {
    this.#bytes += (request.bytes ?? request.responder.call?.request)?.length ?? 0
    if (this.#requests.push(request) === 1) this.#deps.clock.after(POLL_MS, this.#poll)
  }

  /** During a transfer, a node already queues writes before it has won the election. */
  get #isTakingOver(): boolean {
    const { replica } = this.#deps
    const { role, term, transferring } = replica.status
    const isBehind = role === 'leader' ? replica.machine.applied.term !== term : transferring === true
    return isBehind && !replica.isStopping
  }

  readonly #poll = (): void => {
    if (this.#isTakingOver) return void this.#deps.clock.after(POLL_MS, this.#poll)
    this.#bytes = 0
    for (const request of this.#requests.splice(0)) this.#attempt(request)
  }
}
