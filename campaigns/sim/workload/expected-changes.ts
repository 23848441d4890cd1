import type { Change } from '../../../src/client/calls/results.ts'
import type { Ledger } from '../ledger.ts'
import type { LedgerChange } from '../ledger-types.ts'

/** The target of a watch: a key, or all keys with a prefix. */
export type Watched = { readonly key: string } | { readonly prefix: string }

/** The changes that a watch must deliver, in order, according to the ledger. */
export class ExpectedChanges {
  readonly #ledger: Ledger
  readonly #watched: Watched
  #revision: number
  /** The index within the current revision at which to look for the next change. */
  #index = 0

  /** @param first the first revision whose changes are expected */
  constructor(ledger: Ledger, watched: Watched, first: number) {
    this.#ledger = ledger
    this.#watched = watched
    this.#revision = first
  }

  /** The next change, or undefined if there is none yet. */
  get next(): LedgerChange | undefined {
    for (; this.#revision <= this.#ledger.revision; this.#revision++, this.#index = 0) {
      const changes = this.#ledger.changesOf(this.#revision)
      for (; this.#index < changes.length; this.#index++) {
        const change = changes[this.#index]!
        if (this.#isWanted(change.key)) return change
      }
    }
    return undefined
  }

  /** Marks the next change as delivered. */
  advance(): void {
    this.#index++
  }

  #isWanted(key: string): boolean {
    return 'key' in this.#watched ? key === this.#watched.key : key.startsWith(this.#watched.prefix)
  }
}

/** A version of a key, in a form common to the library and the ledger. */
interface KeyVersion {
  readonly value: string
  readonly createRevision: number
  readonly version: number
  readonly revision: number
}

/** Describes a change reported by the library. */
export function describeChange({ key, revision, entry, previous }: Change): string {
  const toVersion = (found: Change['entry']): KeyVersion | undefined =>
    found && { ...found, value: found.text(), revision: found.modRevision }
  return formatChange(Buffer.from(key).toString(), revision, toVersion(entry), toVersion(previous))
}

/** Describes a change in the ledger, in the same format. */
export function describeExpected({ key, now, before }: LedgerChange, withPrevious: boolean): string {
  const toVersion = (version: LedgerChange['before']): KeyVersion | undefined =>
    version?.value === undefined ? undefined : { ...version, value: version.value }
  return formatChange(key, now.revision, toVersion(now), withPrevious ? toVersion(before) : undefined)
}

function formatChange(
  key: string,
  revision: number,
  now: KeyVersion | undefined,
  before: KeyVersion | undefined,
): string {
  const formatVersion = (version: KeyVersion): string =>
    `${version.value} (created ${version.createRevision}, changed ${version.revision}, version ${version.version})`
  const previous = before === undefined ? '' : `, was ${formatVersion(before)}`
  return `${revision}: ${key} ${now === undefined ? 'deleted' : `= ${formatVersion(now)}`}${previous}`
}
