import type { RequiredPermissions } from '../../kv/access/permissions.ts'
import type { CallGuard, CallGuards } from '../../requests/call-guard.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import { GRACE_PERIOD_MS } from './grace-periods.ts'

/** A caller whose request may block for a long time. */
export class BlockingCaller implements Caller {
  readonly peerName: string | undefined
  readonly authorization: string | undefined
  readonly address: string | undefined
  readonly account: Caller['account']
  readonly span: Caller['span']
  readonly trace: Caller['trace']
  readonly needsLeader: boolean
  readonly outlastsOutage: boolean
  /** Only the outcome of a join tells a canceled call whether the key is its own. */
  readonly needsOutcome = true
  cancelled: boolean
  /** How long a canceled call keeps its place, in milliseconds. */
  graceMs = 0
  readonly #guards: CallGuards
  #guard: CallGuard | undefined

  constructor(caller: Caller, guards: CallGuards) {
    this.peerName = caller.peerName
    this.authorization = caller.authorization
    this.address = caller.address
    this.account = caller.account
    this.span = caller.span
    this.trace = caller.trace
    this.needsLeader = caller.needsLeader === true
    this.outlastsOutage = caller.outlastsOutage === true
    this.cancelled = caller.cancelled === true
    this.#guards = guards
    caller.onCancel?.(() => {
      this.cancelled = true
      const { deadline = Infinity, disconnected } = caller
      if (disconnected === true)
        this.graceMs = Math.min(GRACE_PERIOD_MS, deadline === Infinity ? Infinity : deadline - Date.now())
      this.#guard?.cancel()
    })
  }

  /** Opens the guard for the call's next wait. It also refuses if the caller cancels. */
  guard(needs: RequiredPermissions): CallGuard {
    this.#guard = this.#guards.open(this, 'strict', needs)
    if (this.cancelled) this.#guard.cancel()
    return this.#guard
  }
}
