import { type BalsaClient, BalsaError } from 'balsa-client'
import session, { type SessionData } from 'express-session'

declare module 'express-session' {
  interface SessionData {
    user?: string
    /** Set by the store. */
    leaseId?: string
  }
}

type Callback<Result = void> = (error: unknown, result?: Result) => void

/**
 * A store for express-session. A session and its entry in the user's index share a lease, so they expire together, and
 * every request at any instance renews both.
 */
export class SessionStore extends session.Store {
  readonly #client: BalsaClient
  readonly #idleMs: number

  /** @param idleMs a session ends after this long without a request */
  constructor(client: BalsaClient, idleMs: number) {
    super()
    this.#client = client
    this.#idleMs = idleMs
  }

  get(id: string, done: Callback<SessionData>): void {
    report(
      this.#client.get(`id/${id}`).then((entry) => entry?.json<SessionData>()),
      done,
    )
  }

  set(id: string, data: SessionData, done?: Callback): void {
    report(this.#save(id, data), done)
  }

  override touch(_id: string, data: SessionData, done?: Callback): void {
    report(this.#renew(data), done)
  }

  destroy(id: string, done?: Callback): void {
    report(
      this.#client.get(`id/${id}`).then((entry) => this.#revoke(entry?.lease)),
      done,
    )
  }

  /** Ends all sessions of a user. */
  async logOutEverywhere(user: string): Promise<void> {
    for await (const { lease } of this.#client.scan({ prefix: indexOf(user) })) await this.#revoke(lease)
  }

  async #save(id: string, data: SessionData): Promise<void> {
    await this.#renew(data)
    data.leaseId ??= (await this.#client.lease({ ttlMs: this.#idleMs, autoRenew: false })).id
    const index = data.user === undefined ? {} : { [indexOf(data.user) + id]: '' }
    try {
      await this.#client.putMany({ [`id/${id}`]: { json: data }, ...index }, { leaseId: data.leaseId })
    } catch (error) {
      // The session has ended during this request, and must not come back.
      if (!(error instanceof BalsaError && error.reason === 'LEASE_NOT_FOUND')) throw error
    }
  }

  async #renew({ leaseId }: SessionData): Promise<void> {
    if (leaseId !== undefined) await this.#client.leases({ ids: [leaseId], renew: true })
  }

  async #revoke(leaseId: string | undefined): Promise<void> {
    if (leaseId !== undefined) await this.#client.revokeLease(leaseId)
  }
}

function indexOf(user: string): string {
  return `user/${encodeURIComponent(user)}/`
}

function report<Result>(work: Promise<Result>, done: Callback<NonNullable<Result>> | undefined): void {
  work.then(
    (result) => done?.(undefined, result ?? undefined),
    (error: unknown) => done?.(error),
  )
}
