import type { Finding } from '../../health/findings.ts'
import type { Issuer, SavedKeys } from '../../wire/access/issuers.ts'
import { IssuerKeys, type IssuerKeysDeps, keySourceId } from './issuer-keys.ts'

interface KeyFile {
  readonly sets: ReadonlyMap<string, SavedKeys>
  replace(sets: ReadonlyMap<string, SavedKeys>): Promise<void>
}

const SAVE_RETRY_MS = 15_000

export interface KeyRingDeps extends IssuerKeysDeps {
  /** Absent on a node without a disk. */
  readonly file: KeyFile | undefined
  /** False while the node's issuers may be out of date, as they are until it has replayed its log. */
  readonly isCaughtUp: () => boolean
}

/** The keys of all issuers, and their copy on disk. */
export class KeyRing {
  /** False while `tick` has nothing to do. */
  isActive: boolean
  readonly #deps: KeyRingDeps
  /** By the issuer's name. */
  #sources = new Map<string, IssuerKeys>()
  /** By `keySourceId`. Ahead of the file while a write is pending or has failed. */
  readonly #saved: Map<string, SavedKeys>
  #mayHaveUnused = true
  #retryAt: number | undefined

  constructor(deps: KeyRingDeps) {
    this.#deps = deps
    this.#saved = new Map(deps.file?.sets)
    this.isActive = this.#saved.size > 0
  }

  get findings(): Finding<'issuer'>[] {
    return [...this.#sources.values()].flatMap(({ finding }) => finding ?? [])
  }

  keysOf({ name }: Issuer): IssuerKeys {
    return this.#sources.get(name)!
  }

  /** Finds the keys with this `keySourceId`. */
  find(id: string): IssuerKeys | undefined {
    return [...this.#sources.values()].find((source) => source.id === id)
  }

  setIssuers(issuers: readonly Issuer[]): void {
    const keysOf = (issuer: Issuer): IssuerKeys => {
      const id = keySourceId(issuer)
      return (
        this.find(id) ?? new IssuerKeys(issuer, this.#deps, this.#saved.get(id), () => this.#keysChanged(id))
      )
    }
    this.#sources = new Map(issuers.map((issuer) => [issuer.name, keysOf(issuer)]))
    this.#mayHaveUnused = true
    this.isActive = true
  }

  tick(): void {
    for (const source of this.#sources.values()) source.refreshIfDue()
    if (this.#mayHaveUnused && this.#deps.isCaughtUp()) this.#removeUnused()
    if (this.#retryAt !== undefined && this.#deps.clock.now() >= this.#retryAt) this.#save()
    this.isActive = this.#sources.size > 0 || this.#mayHaveUnused || this.#retryAt !== undefined
  }

  #keysChanged(id: string): void {
    // A fetch can outlast its issuer.
    const { latest, withdrawn } = this.find(id) ?? {}
    if (latest === undefined) return
    this.#saved.set(id, { ...latest, withdrawn: JSON.stringify({ keys: withdrawn }) })
    this.#save()
  }

  #removeUnused(): void {
    this.#mayHaveUnused = false
    const unused = [...this.#saved.keys()].filter((id) => this.find(id) === undefined)
    for (const id of unused) this.#saved.delete(id)
    if (unused.length > 0) this.#save()
  }

  #save(): void {
    const { clock, file, logger } = this.#deps
    const isRetry = this.#retryAt !== undefined
    this.#retryAt = undefined
    file?.replace(this.#saved).catch(({ message }: Error) => {
      if (!isRetry) logger.warn({ problem: message }, "cannot save the issuers' keys")
      this.#retryAt = clock.now() + SAVE_RETRY_MS
      this.isActive = true
    })
  }
}
