import type { Finding } from '../health/findings.ts'
import type { AccessControl } from '../kv/access/access-control.ts'
import { ADMIN_ONLY } from '../kv/access/permissions.ts'
import type { Callers } from '../requests/callers.ts'
import type { Caller } from '../rpc/message-stream.ts'

/** Returns the credentials with which a node asks to join, as the leader would receive them. They can be reloaded. */
export type JoinCaller = () => Pick<Caller, 'authorization' | 'peerName'>

export interface RepairLoginDeps {
  readonly caller: JoinCaller
  readonly callers: Pick<Callers, 'userOf'>
  readonly replica: { readonly accessControl: Pick<AccessControl, 'refusalOf'> }
}

/**
 * Predicts whether the leader would let this node join again. A healthy node never uses its login, so a bad one would
 * otherwise go unnoticed until the disk is lost. Every node has the users and roles, so this needs no request.
 */
export class RepairLogin {
  readonly #deps: RepairLoginDeps
  #last: Finding<'self-repair'> | undefined

  constructor(deps: RepairLoginDeps) {
    this.#deps = deps
  }

  /** Resolves once `finding` is up to date. A password is hashed once after each change, which takes a moment. */
  async refresh(): Promise<void> {
    await this.#deps.callers.userOf(this.#deps.caller())
  }

  /** While the login cannot be checked, the last result stands. */
  get finding(): Finding<'self-repair'> | undefined {
    const { caller, callers, replica } = this.#deps
    const credentials = caller()
    const user = callers.userOf(credentials)
    if (user instanceof Promise) {
      user.catch(() => {}) // the next call tries again
      return this.#last
    }
    const code = replica.accessControl.refusalOf(user, ADMIN_ONLY)?.code
    if (code === undefined) this.#last = undefined
    else if (code === 'PERMISSION_DENIED') this.#last = { kind: 'self-repair', login: 'notRoot' }
    else if (code === 'UNAUTHENTICATED')
      this.#last = { kind: 'self-repair', login: credentials.authorization ? 'invalid' : 'missing' }
    return this.#last
  }
}
