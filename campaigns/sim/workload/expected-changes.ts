import type { Change } from '../../../src/client/results.ts'
import type { Ledger } from '../ledger.ts'
import type { LedgerChange } from '../ledger-types.ts'

/** What is watched: a key, or all keys with a prefix. */
export type Watched = { readonly key: string } | { readonly prefix: string }

/** The changes that a watch has to deliver, one after the other, as the ledger has them. */
export class ExpectedChanges {
  readonly #ledger: Ledger
  readonly #watched: Watched
  #revision: number
  /** The next change is at this place in its revision, or a later one. */
  #place = 0

  /** @param first the revision from which on changes are wanted */
  constructor(ledger: Ledger, watched: Watched, first: number) {
    this.#ledger = ledger
    this.#watched = watched
    this.#revision = first
  }

  /** The next change. Undefined if there was none yet. */
  get next(): LedgerChange | undefined {
    for (; this.#revision <= this.#ledger.revision; this.#revision++, this.#place = 0) {
      const changes = this.#ledger.changesOf(this.#revision)
      for (; this.#place < changes.length; this.#place++) {
        const change = changes[this.#place]!
        if (this.#isWanted(change.key)) return change
      }
    }
    return undefined
  }

  /** The next change was delivered. */
  pass(): void {
    this.#place++
  }

  #isWanted(key: string): boolean {
    return 'key' in this.#watched ? key === this.#watched.key : key.startsWith(this.#watched.prefix)
  }
}

/** A version of a key as both the library and the ledger can tell of it. */
interface Told {
  readonly value: string
  readonly createRevision: number
  readonly version: number
  readonly revision: number
}

/** A change of the library in words. */
export function describeChange({ key, revision, entry, previous }: Change): string {
  const told = (found: Change['entry']): Told | undefined =>
    found && { ...found, value: found.text(), revision: found.modRevision }
  return inWords(Buffer.from(key).toString(), revision, told(entry), told(previous))
}

/** The same words for a change of the ledger. */
export function describeExpected({ key, now, before }: LedgerChange, withPrevious: boolean): string {
  const told = (version: LedgerChange['before']): Told | undefined =>
    version?.value === undefined ? undefined : { ...version, value: version.value }
  return inWords(key, now.revision, told(now), withPrevious ? told(before) : undefined)
}

function inWords(key: string, revision: number, now: Told | undefined, before: Told | undefined): string {
  const words = (told: Told): string =>
    `${told.value} (created ${told.createRevision}, changed ${told.revision}, version ${told.version})`
  const previous = before === undefined ? '' : `, was ${words(before)}`
  return `${revision}: ${key} ${now === undefined ? 'deleted' : `= ${words(now)}`}${previous}`
}
