import type { Clock, Timer } from '../common/clock.ts'
import type { Replica } from '../replica/replica.ts'
import type { Request } from './request.ts'
import { RequestQueue, sizeOfRequest } from './request-queue.ts'
import { bufferBytes, type BufferSettings } from '../config/memory-buffers.ts'

/** The queue is checked after this many milliseconds even without an event, so that it cannot be stranded. */
const RECHECK_MS = 100

export interface TakeoverQueueDeps {
  readonly replica: Pick<Replica, 'events' | 'isStopping' | 'machine' | 'status'>
  readonly clock: Clock
  readonly config: BufferSettings
}

/**
 * Holds the requests with a password or a token while this node takes over as leader. Until it has applied its
 * predecessor's entries, it could accept credentials that are already revoked. A log entry has only the user's name, so
 * the state machine cannot catch that. Reads need not wait, because the router authenticates them again afterward.
 */
export class TakeoverQueue {
  readonly #deps: TakeoverQueueDeps
  readonly #attempt: (request: Request) => void
  readonly #requests: RequestQueue
  #subscriptions: (() => void)[] = []
  #timer: Timer | undefined

  constructor(deps: TakeoverQueueDeps, attempt: (request: Request) => void) {
    this.#deps = deps
    this.#attempt = attempt
    this.#requests = new RequestQueue(bufferBytes('takeoverRequests', deps.config))
  }

  get memoryBytes(): number {
    return this.#requests.memoryBytes
  }

  get isFull(): boolean {
    return this.#requests.isFull
  }

  /** No request overtakes those that wait, so that the writes of a session stay in order. */
  mustWait({ method }: Request): boolean {
    if (method.kind === 'read' || method.class === 'probe') return false
    return this.#requests.length > 0 || this.#isTakingOver
  }

  add(request: Request): void {
    this.#requests.push({ request, bytes: sizeOfRequest(request) })
    if (this.#requests.length > 1) return
    const { clock, replica } = this.#deps
    const { advanced, status, stopping } = replica.events
    // These fire inside the driver's cycle, which must not be reentered.
    const changed = (): void => void clock.soon(this.#check)
    this.#subscriptions = [advanced, status, stopping].map((topic) => topic.observe(changed))
    this.#timer = clock.after(RECHECK_MS, this.#check)
  }

  /** During a transfer, a node already queues writes before it has won the election. */
  get #isTakingOver(): boolean {
    const { replica } = this.#deps
    const { role, term, transferring } = replica.status
    const isBehind = role === 'leader' ? replica.machine.applied.term !== term : transferring === true
    return isBehind && !replica.isStopping
  }

  readonly #check = (): void => {
    if (this.#requests.length === 0) return
    this.#timer?.cancel()
    if (this.#isTakingOver) {
      this.#timer = this.#deps.clock.after(RECHECK_MS, this.#check)
      return
    }
    for (const unsubscribe of this.#subscriptions) unsubscribe()
    for (const { request } of this.#requests.takeAll()) this.#attempt(request)
  }
}
