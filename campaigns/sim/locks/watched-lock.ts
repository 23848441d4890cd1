import type { Process } from '../engine/process.ts'
import type { LedgerChange } from '../ledger-types.ts'

/** A lock as seen by a client that acquired it. */
export interface Grant {
  readonly holder: string
  readonly process: Pick<Process, 'awake'>
  /** The holder's key in the queue. */
  readonly key: string
  readonly token: number
  readonly signal: Pick<AbortSignal, 'aborted' | 'reason'>
}

/**
 * Checks the invariants of a lock and its holders. The ledger tracks the queue, so the rightful holder is always
 * known. Only a paused process may rely on the lock after losing it, and fencing tokens must then block its writes.
 */
export class WatchedLock {
  readonly name: string
  /** A key that is written only under this lock, conditional on the token. Its value is the token. */
  readonly guarded: string
  readonly permits: number
  readonly #broken: (what: string) => void
  /** The create revision of each key in the queue, in queue order. */
  readonly #queue = new Map<string, number>()
  /** All grants that a holder may still rely on. */
  readonly #grants = new Set<Grant>()
  /** The highest token that an external store has seen. */
  #highestToken = 0

  constructor(name: string, broken: (rule: string, what: string) => void, permits = 1) {
    this.name = name
    this.permits = permits
    this.guarded = `${name} guards this`
    this.#broken = (what) => broken('locks', `${name}: ${what}`)
  }

  /** The front of the queue. */
  get first(): Pick<Grant, 'key' | 'token'> | undefined {
    const [first] = this.#queue
    return first && { key: first[0], token: first[1] }
  }

  /** A key was changed in the committed log. */
  changed({ key, now }: LedgerChange): void {
    if (key === this.guarded) this.#written(Number(now.value))
    if (!key.startsWith(`${this.name}/`)) return
    if (now.value === undefined) this.#queue.delete(key)
    else this.#queue.set(key, now.createRevision)
    for (const grant of this.#grants) this.#checkTurn(grant)
  }

  /** A client was notified that it holds the lock. */
  granted(grant: Grant): void {
    for (const other of this.#grants) if (other.signal.aborted) this.#grants.delete(other)
    const others = [...this.#grants].filter(reliesOnLock)
    if (others.length >= this.permits && reliesOnLock(grant))
      this.#broken(
        `${nameOf(grant)} acquired it while ${others.map(nameOf).join(' and ')} still relies on it`,
      )
    this.#grants.add(grant)
    this.#checkTurn(grant)
  }

  /** A holder was notified that its queue key was deleted. */
  deposed(grant: Grant): void {
    if (this.#queue.has(grant.key)) this.#broken(`${nameOf(grant)} lost it, but its queue key still exists`)
  }

  /** A holder's write to Balsa completed. It is refused if the holder no longer has the lock. */
  writeCompleted(grant: Grant, succeeded: boolean): void {
    if (!succeeded && reliesOnLock(grant)) this.#broken(`a write by ${nameOf(grant)} was refused`)
  }

  /** Writes to an external store, which rejects any token lower than the highest it has seen. */
  writeExternal(grant: Grant): void {
    if (grant.token >= this.#highestToken) this.#highestToken = grant.token
    else if (reliesOnLock(grant) && this.permits === 1)
      this.#broken(
        `${nameOf(grant)} was rejected by the external store, which has seen token ${this.#highestToken}`,
      )
  }

  #checkTurn(grant: Grant): void {
    const holders = [...this.#queue.keys()].slice(0, this.permits)
    const [first] = holders
    // A delayed call of the Locks service may create the same key again.
    const isQueued = (this.#queue.get(grant.key) ?? Infinity) <= grant.token
    if (isQueued && holders.includes(grant.key)) return
    if (isQueued) this.#broken(`${nameOf(grant)} acquired it ahead of ${first}, which was queued first`)
    else if (reliesOnLock(grant))
      this.#broken(`${nameOf(grant)} still relies on it after its queue key was deleted`)
  }

  #written(token: number): void {
    const tokens = [...this.#queue.values()].slice(0, this.permits)
    const [first] = tokens
    if (!tokens.includes(token))
      this.#broken(`a write with token ${token} succeeded while token ${first} held the lock`)
  }
}

function reliesOnLock({ process, signal }: Grant): boolean {
  return process.awake && !signal.aborted
}

function nameOf({ holder, token }: Grant): string {
  return `${holder} with token ${token}`
}
