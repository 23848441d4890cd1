import { type BalsaClient, BalsaError } from 'balsa-client'
import type { Request } from 'express'
import session, { type Cookie, type SessionData } from 'express-session'

declare module 'express-session' {
  interface SessionData {
    user?: string
    passport?: { user?: string | number | { id: string | number } }
    /** Set by the store. Data that has it comes from a stored session, and must not outlive that session. */
    leaseId?: string
  }
}

type Callback<Result = void> = (error: unknown, result?: Result) => void

/** Whose session this is. Change it if your sessions keep the user elsewhere. */
function userOf(data: SessionData | undefined): string | number | undefined {
  const user = data?.passport?.user ?? data?.user
  return typeof user === 'object' ? user?.id : user
}

/**
 * A store for express-session. A session and its entry in the user's index share a lease, so they expire together, and
 * every request at any instance renews both.
 */
export class SessionStore extends session.Store {
  readonly #client: BalsaClient
  readonly #idleMs: number
  /** For each session from `regenerate` until it is stored: whether it may keep the previous session's data. */
  readonly #mayInherit = new WeakMap<SessionData, boolean>()

  /** @param idleMs a session whose cookie has no expiry ends after this long without a request */
  constructor(client: BalsaClient, idleMs: number) {
    super()
    this.#client = client
    this.#idleMs = idleMs
  }

  get(id: string, done: Callback<SessionData>): void {
    report(done, async () => {
      const data = (await this.#client.get(`id/${id}`))?.json<SessionData>()
      // Renewals do not update the stored date.
      if (data?.cookie.originalMaxAge) data.cookie.expires = new Date(Date.now() + data.cookie.originalMaxAge)
      return data
    })
  }

  set(id: string, data: SessionData, done?: Callback): void {
    report(done, () =>
      this.#update(id, (stored) => {
        if (stored || data.leaseId === undefined || this.#mayInherit.get(data)) return data
        if (this.#mayInherit.has(data)) throw new Error('the session has ended, so its data cannot be kept')
        // The session has ended during this request, and must not come back.
        return undefined
      }),
    )
  }

  override touch(id: string, { cookie }: SessionData, done?: Callback): void {
    report(done, () => this.#update(id, (stored) => stored && { ...stored, cookie }, true))
  }

  destroy(id: string, done?: Callback): void {
    report(done, async () => void (await this.#end(id)))
  }

  /** A copy of the data must not restore a login that ended while this request was running. */
  override regenerate(request: Request, done: Callback): void {
    report(done, async () => {
      let mayInherit = this.#mayInherit.get(request.session) ?? userOf(request.session) === undefined
      try {
        if (await this.#end(request.sessionID)) mayInherit = true
      } finally {
        request.sessionStore.generate(request)
        this.#mayInherit.set(request.session, mayInherit)
      }
    })
  }

  override all(done: Callback<Record<string, SessionData>>): void {
    report(done, async () => {
      const entries = await this.#client.namespace('id/').scan({ prefix: '' }).toArray()
      return Object.fromEntries(entries.map((entry) => [entry.keyText, entry.json<SessionData>()]))
    })
  }

  override length(done: Callback<number>): void {
    report(done, () => this.#client.count({ prefix: 'id/' }))
  }

  override clear(done?: Callback): void {
    report(done, () => this.#endAll('id/'))
  }

  /** Ends all sessions of a user. */
  logOutEverywhere(user: string | number): Promise<void> {
    return this.#endAll(indexOf(user))
  }

  /** Renews a session and stores what `change` returns, if anything. Starts over if another request was faster. */
  async #update(
    id: string,
    change: (stored?: SessionData) => SessionData | undefined,
    isTouch = false,
  ): Promise<void> {
    const key = `id/${id}`
    const entry = await this.#client.get(key)
    const stored = entry?.json<SessionData>()
    const data = change(stored)
    if (!data) return
    const ttlMs = lifetimeOf(data.cookie) ?? this.#idleMs
    if (ttlMs <= 0) return void (await this.#end(id))

    const [current] = await this.#client.leases({ ids: entry?.lease ? [entry.lease] : [], renew: true })
    if (entry && !current) {
      // Unless the session has ended, another request has moved it to a new lease.
      const hasMoved = (await this.#client.get(key))?.lease !== entry.lease
      return hasMoved ? this.#update(id, change, isTouch) : undefined
    }
    const [oldIndex, index] = [userOf(stored), userOf(data)].map((user) =>
      user === undefined ? undefined : indexOf(user) + id,
    )
    const isUnchanged = stored && current?.ttlMs === ttlMs && contentOf(stored) === contentOf(data)
    if (isUnchanged && (!index || (await this.#client.get(index)))) return

    // A lease's time to live is fixed, so another lifetime takes another lease.
    const { id: leaseId } =
      current?.ttlMs === ttlMs ? current : await this.#client.lease({ ttlMs, autoRenew: false })
    const revokeUnless = async (lease: string | undefined, inUse: string | undefined) => {
      if (lease !== undefined && lease !== inUse) await this.#client.revokeLease(lease)
    }
    // Parallel saves may overwrite each other, as in any store. Other writes must be based on the latest state.
    const isPlainSave = !isTouch && leaseId === current?.id && index === oldIndex
    const { succeeded } = await this.#client
      .transaction({
        if: [isPlainSave ? { key, leaseId } : { key, modRevision: entry?.modRevision ?? 0 }],
        then: [
          { put: key, value: { json: { ...data, leaseId } }, leaseId },
          ...(index ? [{ put: index, value: '', leaseId }] : []),
          ...(oldIndex && oldIndex !== index ? [{ delete: oldIndex }] : []),
        ],
      })
      .catch(async (error: unknown) => {
        const mayBeStored = error instanceof BalsaError && error.outcomeUnknown
        if (!mayBeStored) await revokeUnless(leaseId, current?.id).catch(() => {})
        throw error
      })
    if (!succeeded) return revokeUnless(leaseId, current?.id).then(() => this.#update(id, change, isTouch))
    data.leaseId = leaseId
    this.#mayInherit.delete(data)
    await revokeUnless(current?.id, leaseId)
  }

  /** Returns whether the session existed. Deletes it first, because a request may be moving it to another lease. */
  async #end(id: string): Promise<boolean> {
    const { results } = await this.#client.transaction({ then: [{ delete: `id/${id}`, previous: true }] })
    const lease = results[0].previous?.[0]?.lease
    if (lease !== undefined) await this.#client.revokeLease(lease)
    return lease !== undefined
  }

  async #endAll(prefix: string): Promise<void> {
    const entries = await this.#client.namespace(prefix).scan({ prefix: '' }, { keysOnly: true }).toArray()
    for (const { keyText } of entries) await this.#end(keyText)
  }
}

function indexOf(user: string | number): string {
  return `user/${encodeURIComponent(user)}/`
}

/** In milliseconds, rounded up to a second because `originalMaxAge` drifts. */
function lifetimeOf({ expires, originalMaxAge }: Cookie): number | undefined {
  if (!expires) return undefined
  return Math.ceil((originalMaxAge ?? new Date(expires).getTime() - Date.now()) / 1000) * 1000
}

/** Leaves out what changes with every request, so that a renewal adds nothing to the history. */
function contentOf({ cookie, ...data }: SessionData): string {
  const attributes = JSON.parse(JSON.stringify(cookie)) as Cookie
  return JSON.stringify([data, { ...attributes, expires: 0, originalMaxAge: lifetimeOf(cookie) }])
}

function report<Result>(
  done: Callback<NonNullable<Result>> | undefined,
  action: () => Promise<Result>,
): void {
  action().then(
    (result) => done?.(undefined, result ?? undefined),
    (error: unknown) => done?.(error),
  )
}
