import type { Clock, Timer } from '../../../common/clock.ts'
import type { Replica } from '../../../replica/replica.ts'
import { methodOfRead, methodOfWrite } from '../../../requests/kv-methods.ts'
import type { Method } from '../../../requests/request.ts'
import { LEADER_WAIT_MS, NO_LEADER_TIMEOUTS } from '../../../requests/resender.ts'
import type { Router } from '../../../requests/router.ts'
import type { Caller } from '../../../rpc/message-stream.ts'
import { type ErrorDetail, invalid, refusal } from '../../../wire/errors/error-detail.ts'
import type { ReadRequest, ReadResponse } from '../../../wire/keys/reads.ts'
import { stepResultsOf } from '../../../wire/keys/transaction.ts'
import type { CommandResult, KeyEntry, Operation, Transaction } from '../../../wire/types.ts'
import { commandOf, NO_SESSION } from '../../../wire/unary/header.ts'
import { GracePeriods } from '../../queue/grace-periods.ts'
import type { Outcome, QueueHost } from '../../queue/host.ts'
import { DEFAULT_MAX_RESPONSE_BYTES } from '../../../wire/commands/transaction.ts'

/** Ends a call of the Locks service. */
export class CallError extends Error {
  readonly detail: ErrorDetail
  /** True if it comes from the router, which has counted it. */
  readonly isCounted: boolean

  constructor(detail: ErrorDetail, isCounted = false) {
    super(detail.message)
    this.detail = detail
    this.isCounted = isCounted
  }
}

export function invalidCall(message: string): CallError {
  return new CallError(invalid(message))
}

/** True if the caller should repeat the call, and so still needs its place in the queue. */
export function isTransient(error: unknown): boolean {
  return (
    error instanceof CallError &&
    ['UNAVAILABLE', 'NOT_LEADER', 'TIMEOUT', 'OUTCOME_UNKNOWN'].includes(error.detail.code)
  )
}

export interface LockStoreDeps {
  readonly router: Router
  readonly replica: Replica
  readonly clock: Clock
  readonly config: { readonly electionMs: number; readonly maxRequestBytes: number }
}

/** The store as the Locks service uses it. Requests wait for a leader, and reject with CallError. */
export class LockStore implements QueueHost {
  readonly errors = Object.freeze({
    stopped: new CallError(
      refusal('UNAVAILABLE', 'this node is stopping or stale: repeat the call at another one'),
    ),
    compacted: new CallError(refusal('COMPACTED', 'the changes to the queue have been compacted')),
  })
  readonly replica: Replica
  readonly clock: Clock
  readonly gracePeriods: GracePeriods
  readonly #deps: LockStoreDeps
  readonly #waits = new Set<(error: Error) => void>()
  #leaderless: Timer | undefined

  constructor(deps: LockStoreDeps) {
    this.#deps = deps
    this.replica = deps.replica
    this.clock = deps.clock
    this.gracePeriods = new GracePeriods(deps.clock)
    deps.replica.events.status.observe(({ leader }) => this.#followLeader(leader))
  }

  errorOf(detail: ErrorDetail): CallError {
    return new CallError(detail)
  }

  read(request: ReadRequest, caller: Caller): Promise<ReadResponse> {
    return this.#call(methodOfRead(request), request, caller)
  }

  async get(keys: readonly Uint8Array[], caller: Caller, revision = 0): Promise<(KeyEntry | undefined)[]> {
    return [...(await this.read({ keys, consistency: 'linearizable', revision }, caller)).entries]
  }

  async hasLease(lease: bigint, caller: Caller, { renew = false } = {}): Promise<boolean> {
    const leases = { leases: [lease], renew, keys: false }
    const { rest } = await this.read({ keys: [], leases, consistency: 'linearizable', revision: 0 }, caller)
    return (rest?.leases?.[0]?.ttlMs ?? 0) > 0
  }

  write(operation: Operation, caller: Caller): Promise<CommandResult> {
    return this.#call(methodOfWrite(operation), commandOf(NO_SESSION, operation), caller)
  }

  async transact(transaction: Transaction, caller: Caller): Promise<Outcome> {
    const maxAnswerBytes = Math.min(DEFAULT_MAX_RESPONSE_BYTES, this.#deps.config.maxRequestBytes)
    const result = await this.write({ type: 'transaction', ...transaction, maxAnswerBytes }, caller)
    return { ...result, results: stepResultsOf(result.results) }
  }

  /** A node that is cut off would never see a caller's turn, which would block everyone behind that caller. */
  supervise(fail: (error: Error) => void): () => void {
    this.#waits.add(fail)
    this.#followLeader(this.replica.status.leader)
    return () => {
      this.#waits.delete(fail)
      this.#followLeader(this.replica.status.leader)
    }
  }

  #followLeader(leader: string | undefined): void {
    if (leader !== undefined || this.#waits.size === 0) {
      this.#leaderless?.cancel()
      this.#leaderless = undefined
      return
    }
    this.#leaderless ??= this.clock.after(NO_LEADER_TIMEOUTS * this.#deps.config.electionMs, () => {
      this.#leaderless = undefined
      const error = new CallError(
        refusal('UNAVAILABLE', 'this node has no leader: repeat the call at another one'),
      )
      for (const fail of this.#waits) fail(error)
    })
  }

  #call<Body, Result>(method: Method<Body, Result>, body: Body, caller: Caller): Promise<Result> {
    return new Promise((succeeded, reject) =>
      this.#deps.router.submit<Body, Result>(method, body, caller, {
        leaderWaitMs: LEADER_WAIT_MS,
        waitsOnlyForLeader: true,
        succeeded,
        failed: (detail) => reject(new CallError(detail, true)),
      }),
    )
  }
}
