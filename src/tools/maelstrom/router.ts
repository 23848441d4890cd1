import type { Clock, Timer } from '../../common/clock.ts'
import type { RoleStatus } from '../../raft/boundary.ts'
import type { NodeId } from '../../raft/types.ts'
import type { Store } from '../../replica/store.ts'
import type { ErrorDetail } from '../../wire/errors/error-detail.ts'
import { errorBody, errorOf, isBody, MaelstromError, MalformedRequest, type Body } from './protocol.ts'
import { parseStoreRequest } from './requests.ts'
import type { ReadMode, StoreRequest } from './store.ts'

/** The message types exchanged between a node and the leader. */
export const FORWARD = 'forward'
const FORWARD_OK = 'forward_ok'
const FORWARD_REFUSED = 'forward_refused'

/** How long to wait for the leader's response. Longer than any client waits. */
const FORWARD_TIMEOUT_MS = 10_000

/** A request is sent to at most this many leaders. */
const MAX_ATTEMPTS = 4

interface RouterDeps {
  readonly self: NodeId
  readonly store: Store
  /** This node's view of its role, the term and the leader. */
  readonly status: () => RoleStatus
  readonly reads: ReadMode
  readonly clock: Clock
  /** How long a request waits for a leader. */
  readonly leaderTimeoutMs: number
  readonly send: (to: NodeId, body: Body) => void
}

/** A client's request on its way to the leader. */
interface Call {
  readonly body: Body
  readonly request: StoreRequest
  readonly done: (response: Body) => void
  readonly deadline: number
  tries: number
}

interface ForwardedCall {
  readonly call: Call
  readonly leader: NodeId
  readonly timer: Timer
}

/**
 * Routes store requests to the leader, which is either this node or one hop away. If no leader is known, a request
 * waits briefly for an election to finish.
 *
 * A request is retried only if it was definitely not executed, or if it is a read. A retried write could be applied
 * twice, because its two copies are indistinguishable.
 */
export class Router {
  readonly #deps: RouterDeps
  /** Requests waiting for a leader. */
  readonly #waiting = new Map<Call, Timer>()
  /** Requests forwarded to the leader, by the `msg_id` of the forwarding message. */
  readonly #forwarded = new Map<number, ForwardedCall>()
  #lastId = 0
  #closed = false

  constructor(deps: RouterDeps) {
    this.#deps = deps
  }

  /** Handles a client request and calls `done` once with the response. Throws MalformedRequest if it is invalid. */
  submit(body: Body, done: (response: Body) => void): void {
    const request = parseStoreRequest(body)
    const { clock, leaderTimeoutMs, store, reads } = this.#deps
    if (request.isRead && reads === 'local') {
      request.execute(store, reads, { respond: done, fail: (detail) => done(errorOf(detail)) })
    } else {
      this.#route({ body, request, done, deadline: clock.now() + leaderTimeoutMs, tries: 0 })
    }
  }

  /**
   * Handles a request forwarded by another node, refusing it if this node is not the leader. Throws MalformedRequest
   * if it is invalid.
   */
  serve({ request }: Body, done: (response: Body) => void): void {
    if (!isBody(request)) throw new MalformedRequest(`${FORWARD} requires "request"`)
    const { store, reads } = this.#deps
    parseStoreRequest(request).execute(store, reads, {
      respond: (response) => done({ type: FORWARD_OK, answer: response }),
      fail: (detail) => {
        done(
          isNotLeaderError(detail)
            ? { type: FORWARD_REFUSED }
            : { type: FORWARD_OK, answer: errorOf(detail) },
        )
      },
    })
  }

  /** Handles a reply. Ignores it if no request is waiting for it. */
  handleReply(from: NodeId, body: Body): void {
    const forwarded = this.#forwarded.get(body.in_reply_to ?? 0)
    if (forwarded?.leader !== from) return
    this.#forwarded.delete(body.in_reply_to!)
    forwarded.timer.cancel()
    if (body.type === FORWARD_OK && isBody(body.answer)) forwarded.call.done(body.answer)
    else if (body.type === FORWARD_REFUSED) this.#retry(forwarded.call, from)
    else forwarded.call.done(noResponseError(forwarded.call, from))
  }

  /** Call this when the role, term or leader changes. */
  statusChanged(): void {
    const { leader } = this.#deps.status()
    if (leader === undefined) return
    for (const [call, timer] of [...this.#waiting]) {
      this.#waiting.delete(call)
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

  /** Fails all pending requests. */
  close(): void {
    this.#closed = true
    for (const [call, timer] of this.#waiting) {
      timer.cancel()
      call.done(unavailable('this node is stopping'))
    }
    this.#waiting.clear()
    for (const { call, leader, timer } of this.#forwarded.values()) {
      timer.cancel()
      call.done(noResponseError(call, leader))
    }
    this.#forwarded.clear()
  }

  #route(call: Call): void {
    const { self, store, reads } = this.#deps
    const { role, leader } = this.#deps.status()
    if (call.tries >= MAX_ATTEMPTS) {
      call.done(unavailable('too many leader changes'))
    } else if (role === 'leader') {
      call.tries++
      call.request.execute(store, reads, {
        respond: call.done,
        fail: (detail) => (isNotLeaderError(detail) ? this.#retry(call, self) : call.done(errorOf(detail))),
      })
    } else if (leader !== undefined) {
      call.tries++
      this.#forward(call, leader)
    } else {
      this.#waitForLeader(call)
    }
  }

  #forward(call: Call, leader: NodeId): void {
    const id = ++this.#lastId
    const timer = this.#deps.clock.after(FORWARD_TIMEOUT_MS, () => {
      this.#forwarded.delete(id)
      call.done(noResponseError(call, leader))
    })
    this.#forwarded.set(id, { call, leader, timer })
    this.#deps.send(leader, { type: FORWARD, msg_id: id, request: call.body })
  }

  /** Retries a request that was not executed because `rejectedBy` is not, or is no longer, the leader. */
  #retry(call: Call, rejectedBy: NodeId): void {
    const { leader } = this.#deps.status()
    if (leader !== undefined && leader !== rejectedBy && !this.#closed) this.#route(call)
    else this.#waitForLeader(call)
  }

  #waitForLeader(call: Call): void {
    const { clock } = this.#deps
    const remainingMs = call.deadline - clock.now()
    const refusal = unavailable('no leader: an election is in progress, or a majority is unreachable')
    if (remainingMs <= 0 || this.#closed) {
      call.done(refusal)
      return
    }
    const timer = clock.after(remainingMs, () => {
      this.#waiting.delete(call)
      call.done(refusal)
    })
    this.#waiting.set(call, timer)
  }
}

/** True if the request was definitely not executed because the node is not the leader, so another node can be tried. */
function isNotLeaderError({ code, notExecuted }: ErrorDetail): boolean {
  return notExecuted && (code === 'NOT_LEADER' || code === 'UNAVAILABLE')
}

function unavailable(text: string): Body {
  return errorBody(MaelstromError.TemporarilyUnavailable, text)
}

/** The response when the leader does not reply. A write may have been applied; a read has no effect. */
function noResponseError({ request }: Call, leader: NodeId): Body {
  const text = `leader ${leader} did not respond`
  return request.isRead ? unavailable(text) : errorBody(MaelstromError.Timeout, text)
}
