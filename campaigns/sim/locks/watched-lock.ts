import type { LockMode } from '../../../src/coordination/lock-queue.ts'
import { SHARED_VALUE } from '../../../src/wire/keys/shared-lock.ts'
import type { Process } from '../engine/process.ts'
import type { Rng } from '../engine/rng.ts'
import type { LedgerChange } from '../ledger-types.ts'
import type { Judge } from '../checks.ts'

/** A lock as seen by a client that acquired it. */
export interface Grant {
  readonly holder: string
  readonly process: Pick<Process, 'alive' | 'awake'>
  /** The holder's key in the queue. */
  readonly key: string
  readonly token: number
  readonly signal: Pick<AbortSignal, 'aborted' | 'reason'>
  readonly mode?: LockMode | undefined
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
  /** True if some of its callers are readers. */
  hasReaders = false
  readonly #judge: Judge
  readonly #broken: (what: string) => void
  /** The create revision of each key in the queue, in queue order. */
  readonly #queue = new Map<string, number>()
  /** The keys of the readers in the queue. */
  readonly #readers = new Set<string>()
  /** All grants that a holder may still rely on. */
  readonly #grants = new Set<Grant>()
  /** The highest token that an external store has seen, from anyone and from a writer. */
  #highestToken = 0
  #highestWriterToken = 0

  constructor(name: string, judge: Judge, permits = 1) {
    this.name = name
    this.permits = permits
    this.guarded = `${name} guards this`
    this.#judge = judge
    this.#broken = (what) => judge.broken('locks', `${name}: ${what}`)
  }

  /** The front of the queue. */
  get first(): Pick<Grant, 'key' | 'token'> | undefined {
    const [first] = this.#queue
    return first && { key: first[0], token: first[1] }
  }

  pickMode(rng: Rng): LockMode {
    return this.hasReaders && rng.chance(0.6) ? 'shared' : 'exclusive'
  }

  /** A key was changed in the committed log. */
  changed({ key, now }: LedgerChange): void {
    if (key === this.guarded) this.#written(Number(now.value))
    if (!key.startsWith(`${this.name}/`)) return
    if (now.value === undefined) this.#queue.delete(key)
    else this.#queue.set(key, now.createRevision)
    if (now.value === SHARED_VALUE) this.#readers.add(key)
    else this.#readers.delete(key)
    for (const grant of this.#grants) this.#checkTurn(grant)
  }

  /** A client was notified that it holds the lock. */
  granted(grant: Grant): void {
    this.#judge.checked('mutual exclusion')
    for (const other of this.#grants) if (other.signal.aborted) this.#grants.delete(other)
    const others = [...this.#grants].filter(
      (other) => reliesOnLock(other) && !(isReader(other) && isReader(grant)),
    )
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

  /** Accesses an external store, which checks the token as the manual describes. */
  writeExternal(grant: Grant): void {
    if (grant.token >= (isReader(grant) ? this.#highestWriterToken : this.#highestToken)) {
      this.#highestToken = Math.max(this.#highestToken, grant.token)
      if (!isReader(grant)) this.#highestWriterToken = grant.token
    } else if (reliesOnLock(grant) && this.permits === 1)
      this.#broken(
        `${nameOf(grant)} was rejected by the external store, which has seen token ${this.#highestToken}`,
      )
  }

  /** The keys whose turn it is: the first, with the readers or holders of permits that follow it. */
  get #holders(): string[] {
    const keys = [...this.#queue.keys()]
    const firstWriter = keys.findIndex((key) => !this.#readers.has(key))
    return firstWriter < 0 ? keys : keys.slice(0, firstWriter || this.permits)
  }

  #checkTurn(grant: Grant): void {
    const holders = this.#holders
    const [first] = holders
    // A delayed call of the Locks service may create the same key again.
    const isQueued = (this.#queue.get(grant.key) ?? Infinity) <= grant.token
    if (isQueued && holders.includes(grant.key)) return
    if (isQueued) this.#broken(`${nameOf(grant)} acquired it ahead of ${first}, which was queued first`)
    else if (reliesOnLock(grant))
      this.#broken(`${nameOf(grant)} still relies on it after its queue key was deleted`)
    else this.#judge.excuse('the holder is paused', grant.process.alive && !grant.signal.aborted)
  }

  #written(token: number): void {
    const tokens = this.#holders.map((key) => this.#queue.get(key))
    const [first] = tokens
    if (!tokens.includes(token))
      this.#broken(`a write with token ${token} succeeded while token ${first} held the lock`)
  }
}

function isReader({ mode }: Grant): boolean {
  return mode === 'shared'
}

function reliesOnLock({ process, signal }: Grant): boolean {
  return process.awake && !signal.aborted
}

function nameOf({ holder, token }: Grant): string {
  return `${holder} with token ${token}`
}
