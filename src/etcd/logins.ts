import type { Caller } from '../rpc/message-stream.ts'
import type { Callers } from '../services/callers.ts'
import { RENEWED_MS } from '../wire/token.ts'
import type { ReadAnswer, ReadRequest } from '../wire/reads.ts'
import type { CommandResult, Operation } from '../wire/types.ts'

/** A token that is used is renewed at this interval. */
const INTERVAL_MS = 5 * 60_000

/** After a failure, it is tried again so soon. */
const AGAIN_MS = 10_000

/** The most tokens that are remembered. Those that are forgotten are renewed at once when they are used. */
const MOST_TOKENS = 10_000

interface LeaseStore {
  read(request: ReadRequest, caller: Caller): Promise<ReadAnswer>
  write(operation: Operation, caller: Caller): Promise<CommandResult>
}

/**
 * Keeps the tokens alive with which etcd's clients have logged in, as long as they use them.
 *
 * Each token begins with some time of its own. If it is used later than just after the log-in, it gets a lease, and from then on
 * lives as long as that. So all nodes agree on it, also after a restart; and the leader renews leases without writing anything. A
 * command that logs in, asks once and is gone costs nothing.
 */
export class Logins {
  readonly #store: LeaseStore
  readonly #callers: Pick<Callers, 'tokenOf'>
  /** The time from which on a use of a token renews it, in milliseconds since 1970, by the header that it comes in. */
  readonly #renewAt = new Map<string, number>()

  constructor(store: LeaseStore, callers: Pick<Callers, 'tokenOf'>) {
    this.#store = store
    this.#callers = callers
  }

  /** Somebody asks for something. */
  used({ authorization, peerName }: Caller): void {
    if (authorization === undefined || !/^bearer /i.test(authorization)) return
    const now = Date.now()
    if (now < (this.#renewAt.get(authorization) ?? 0)) return
    const token = this.#callers.tokenOf({ authorization })
    if (token === undefined) return
    if (token.lease === undefined) return this.#remember(authorization, token.expiresAtMs)
    const isNew = token.expiresAtMs - now > RENEWED_MS - INTERVAL_MS
    this.#remember(authorization, isNew ? token.expiresAtMs - RENEWED_MS + INTERVAL_MS : now + INTERVAL_MS)
    if (isNew) return
    this.#renew(token.lease, token.expiresAtMs, { authorization, peerName }).catch(() =>
      this.#remember(authorization, Date.now() + AGAIN_MS),
    )
  }

  async #renew(lease: bigint, expiresAtMs: number, caller: Caller): Promise<void> {
    const leases = { leases: [lease], keys: false, renew: true }
    const renewal = { keys: [], leases, consistency: 'linearizable', revision: 0 } as const
    const [status] = (await this.#store.read(renewal, caller)).rest?.leases ?? []
    // Without a lease, it must not begin a new life after its end.
    if ((status?.ttlMs ?? 0) > 0 || Date.now() >= expiresAtMs) return
    await this.#store.write({ type: 'grantLease', lease, ttlMs: RENEWED_MS }, caller)
  }

  #remember(authorization: string, renewAtMs: number): void {
    if (this.#renewAt.size >= MOST_TOKENS) this.#renewAt.delete(this.#renewAt.keys().next().value!)
    this.#renewAt.set(authorization, renewAtMs)
  }
}
