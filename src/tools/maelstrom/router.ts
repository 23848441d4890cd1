import type { Clock, Timer } from '../../clock.ts'
import type { RoleStatus } from '../../raft/boundary.ts'
import type { NodeId } from '../../raft/types.ts'
import type { Store } from '../../replica/store.ts'
import type { ErrorDetail } from '../../wire/error-detail.ts'
import { errorBody, errorOf, isBody, MaelstromError, MalformedRequest, type Body } from './protocol.ts'
import { parseStoreRequest } from './requests.ts'
import type { Reads, StoreRequest } from './store.ts'

/** The types of the messages between a node and the leader. */
export const FORWARD = 'forward'
const FORWARDED = 'forward_ok'
const NOT_LEADING = 'forward_refused'

/** Time limit for the leader's answer, in milliseconds. Longer than any client waits. */
const FORWARD_MS = 10_000

/** A request is sent to at most this many leaders. */
const MOST_TRIES = 4

interface RouterParts {
  readonly self: NodeId
  readonly store: Store
  /** The role, term and leader that this node knows. */
  readonly status: () => RoleStatus
  readonly reads: Reads
  readonly clock: Clock
  /** The longest time that a request waits for a leader, in milliseconds. */
  readonly patienceMs: number
  readonly send: (to: NodeId, body: Body) => void
}

/** A client's request on its way to the leader. */
interface Call {
  readonly body: Body
  readonly request: StoreRequest
  readonly done: (answer: Body) => void
  readonly deadline: number
  tries: number
}

interface Forwarded {
  readonly call: Call
  readonly leader: NodeId
  readonly timer: Timer
}

/**
 * Brings requests for the store to the leader, which is this node or one hop away. If no leader is known, a request
 * waits a moment for an election to end.
 *
 * A request is repeated only if it was certainly not executed, or if it is a read. A repeated write could be applied
 * twice, because its two copies look the same.
 */
export class Router {
  readonly #parts: RouterParts
  /** Requests that wait for a leader. */
  readonly #held = new Map<Call, Timer>()
  /** Requests sent to the leader, by the `msg_id` of the message to it. */
  readonly #forwarded = new Map<number, Forwarded>()
  #lastId = 0
  #closed = false

  constructor(parts: RouterParts) {
    this.#parts = parts
  }

  /** Handles a client's request. Calls `done` once, with the answer. Throws a MalformedRequest. */
  submit(body: Body, done: (answer: Body) => void): void {
    const request = parseStoreRequest(body)
    const { clock, patienceMs, store, reads } = this.#parts
    if (request.isRead && reads === 'local') {
      request.execute(store, reads, { answer: done, fail: (detail) => done(errorOf(detail)) })
    } else {
      this.#route({ body, request, done, deadline: clock.now() + patienceMs, tries: 0 })
    }
  }

  /** Handles a request forwarded by another node. Answers that it does not lead if so. Throws a MalformedRequest. */
  serve({ request }: Body, done: (answer: Body) => void): void {
    if (!isBody(request)) throw new MalformedRequest(`${FORWARD} requires "request"`)
    const { store, reads } = this.#parts
    parseStoreRequest(request).execute(store, reads, {
      answer: (answer) => done({ type: FORWARDED, answer }),
      fail: (detail) => {
        done(movedOn(detail) ? { type: NOT_LEADING } : { type: FORWARDED, answer: errorOf(detail) })
      },
    })
  }

  /** Handles a reply. Ignores it if no request is waiting for it. */
  replied(from: NodeId, body: Body): void {
    const forwarded = this.#forwarded.get(body.in_reply_to ?? 0)
    if (forwarded?.leader !== from) return
    this.#forwarded.delete(body.in_reply_to!)
    forwarded.timer.cancel()
    if (body.type === FORWARDED && isBody(body.answer)) forwarded.call.done(body.answer)
    else if (body.type === NOT_LEADING) this.#again(forwarded.call, from)
    else forwarded.call.done(unanswered(forwarded.call, from))
  }

  /** Call this when the role, the term or the leader has changed. */
  statusChanged(): void {
    const { leader } = this.#parts.status()
    if (leader === undefined) return
    for (const [call, timer] of [...this.#held]) {
      this.#held.delete(call)
      timer.cancel()
      this.#route(call)
    }
    for (const [id, { call, leader: former, timer }] of [...this.#forwarded]) {
      if (former === leader || !call.request.isRead) continue
      this.#forwarded.delete(id)
      timer.cancel()
      this.#route(call)
    }
  }

  /** Answers all waiting requests. */
  close(): void {
    this.#closed = true
    for (const [call, timer] of this.#held) {
      timer.cancel()
      call.done(unavailable('this node is stopping'))
    }
    this.#held.clear()
    for (const { call, leader, timer } of this.#forwarded.values()) {
      timer.cancel()
      call.done(unanswered(call, leader))
    }
    this.#forwarded.clear()
  }

  #route(call: Call): void {
    const { self, store, reads } = this.#parts
    const { role, leader } = this.#parts.status()
    if (call.tries >= MOST_TRIES) {
      call.done(unavailable('too many leader changes'))
    } else if (role === 'leader') {
      call.tries++
      call.request.execute(store, reads, {
        answer: call.done,
        fail: (detail) => (movedOn(detail) ? this.#again(call, self) : call.done(errorOf(detail))),
      })
    } else if (leader !== undefined) {
      call.tries++
      this.#forward(call, leader)
    } else {
      this.#hold(call)
    }
  }

  #forward(call: Call, leader: NodeId): void {
    const id = ++this.#lastId
    const timer = this.#parts.clock.after(FORWARD_MS, () => {
      this.#forwarded.delete(id)
      call.done(unanswered(call, leader))
    })
    this.#forwarded.set(id, { call, leader, timer })
    this.#parts.send(leader, { type: FORWARD, msg_id: id, request: call.body })
  }

  /** Tries again a request that was not executed, because `by` does not lead or no longer does. */
  #again(call: Call, by: NodeId): void {
    const { leader } = this.#parts.status()
    if (leader !== undefined && leader !== by && !this.#closed) this.#route(call)
    else this.#hold(call)
  }

  #hold(call: Call): void {
    const { clock } = this.#parts
    const left = call.deadline - clock.now()
    const refusal = unavailable('no leader: an election is in progress, or a majority is unreachable')
    if (left <= 0 || this.#closed) {
      call.done(refusal)
      return
    }
    const timer = clock.after(left, () => {
      this.#held.delete(call)
      call.done(refusal)
    })
    this.#held.set(call, timer)
  }
}

/** True if the request was certainly not executed because the node does not lead. Then another node can be asked. */
function movedOn({ code, notExecuted }: ErrorDetail): boolean {
  return notExecuted && (code === 'NOT_LEADER' || code === 'UNAVAILABLE')
}

function unavailable(text: string): Body {
  return errorBody(MaelstromError.TemporarilyUnavailable, text)
}

/** The answer for a request without a reply from the leader. A write may have happened; a read has no effect. */
function unanswered({ request }: Call, leader: NodeId): Body {
  const text = `leader ${leader} did not respond`
  return request.isRead ? unavailable(text) : errorBody(MaelstromError.Timeout, text)
}
