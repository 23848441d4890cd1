import type { Caller } from '../../rpc/message-stream.ts'
import type { Callers } from '../../requests/callers.ts'
import { RENEWABLE_TOKEN_TTL_MS } from '../../wire/access/token.ts'
import type { ReadResponse, ReadRequest } from '../../wire/keys/reads.ts'
import type { CommandResult, Operation } from '../../wire/types.ts'
import { type Clock, timeOfDay } from '../../common/clock.ts'

/** A token in use is renewed at this interval. */
const RENEW_INTERVAL_MS = 5 * 60_000

/** Delay before retrying a failed renewal. */
const RETRY_MS = 10_000

/** Maximum number of tokens tracked. An evicted token is renewed immediately on its next use. */
const MAX_TOKENS = 10_000

interface LeaseStore {
  read(request: ReadRequest, caller: Caller): Promise<ReadResponse>
  write(operation: Operation, caller: Caller): Promise<CommandResult>
}

/**
 * Keeps the login tokens of etcd clients alive for as long as they are in use.
 *
 * Each token starts with a built-in lifetime. If it is still in use a while after login, it gets a lease, and from
 * then on lives as long as that lease. All nodes therefore agree on its expiry, even after a restart, and the leader
 * renews leases without writing anything. A command that logs in, sends one request and exits costs nothing.
 */
export class TokenRenewer {
  readonly #store: LeaseStore
  readonly #clock: Clock | undefined
  readonly #callers: Pick<Callers, 'tokenOf'>
  /**
   * Maps an Authorization header to the time after which using it triggers a renewal, in milliseconds since the
   * epoch.
   */
  readonly #renewAt = new Map<string, number>()

  constructor(store: LeaseStore, callers: Pick<Callers, 'tokenOf'>, clock?: Clock) {
    this.#clock = clock
    this.#store = store
    this.#callers = callers
  }

  /** Records a use of the caller's token, and renews it if due. */
  touch({ authorization, peerName }: Caller): void {
    if (authorization === undefined || !/^bearer /i.test(authorization)) return
    const now = timeOfDay(this.#clock)
    if (now < (this.#renewAt.get(authorization) ?? 0)) return
    const token = this.#callers.tokenOf({ authorization })
    if (token === undefined) return
    if (token.lease === undefined) return this.#setRenewAt(authorization, token.expiresAtMs)
    const isNew = token.expiresAtMs - now > RENEWABLE_TOKEN_TTL_MS - RENEW_INTERVAL_MS
    this.#setRenewAt(
      authorization,
      isNew ? token.expiresAtMs - RENEWABLE_TOKEN_TTL_MS + RENEW_INTERVAL_MS : now + RENEW_INTERVAL_MS,
    )
    if (isNew) return
    this.#renew(token.lease, token.expiresAtMs, { authorization, peerName }).catch(() =>
      this.#setRenewAt(authorization, timeOfDay(this.#clock) + RETRY_MS),
    )
  }

  async #renew(lease: bigint, expiresAtMs: number, caller: Caller): Promise<void> {
    const leases = { leases: [lease], keys: false, renew: true }
    const renewal = { keys: [], leases, consistency: 'linearizable', revision: 0 } as const
    const [status] = (await this.#store.read(renewal, caller)).rest?.leases ?? []
    // An expired token without a lease must not be revived.
    if ((status?.ttlMs ?? 0) > 0 || timeOfDay(this.#clock) >= expiresAtMs) return
    await this.#store.write({ type: 'grantLease', lease, ttlMs: RENEWABLE_TOKEN_TTL_MS }, caller)
  }

  #setRenewAt(authorization: string, renewAtMs: number): void {
    if (this.#renewAt.size >= MAX_TOKENS) this.#renewAt.delete(this.#renewAt.keys().next().value!)
    this.#renewAt.set(authorization, renewAtMs)
  }
}
