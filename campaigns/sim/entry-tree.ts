import type { LogEntry, LogIndex, Term } from '../../src/raft/types.ts'

/**
 * Every entry that any node ever wrote, linked to its predecessor. An entry is identified by its index and its
 * checksum, which covers all earlier entries, so the last entry of a log identifies the whole log.
 */
export class EntryTree {
  /** The previous entry's checksum and this entry's term, keyed by index and checksum. */
  readonly #entries = new Map<number, { readonly before: number; readonly term: Term }>()
  /** Checksums by index and term. Log matching guarantees that there is only one for each. */
  readonly #byTerm = new Map<number, number>()
  readonly #broken: (what: string) => void

  constructor(broken: (what: string) => void) {
    this.#broken = broken
  }

  has({ index, checksum }: LogEntry): boolean {
    return this.#entries.has(keyOf(index, checksum))
  }

  termOf(index: LogIndex, checksum: number): Term | undefined {
    return this.#entries.get(keyOf(index, checksum))?.term
  }

  /**
   * @param before the previous entry's checksum; undefined for the tail of a log that was never seen being written
   */
  add({ index, term, checksum }: LogEntry, before: number | undefined): void {
    const name = keyOf(index, term)
    const known = this.#byTerm.get(name)
    if (known === undefined) this.#byTerm.set(name, checksum)
    else if (known !== checksum) this.#broken(`two different entries have index ${index} and term ${term}`)
    if (before === undefined) this.#broken(`entry ${index} of term ${term} was found, but never written`)
    else this.#entries.set(keyOf(index, checksum), { before, term })
  }

  /**
   * Returns the checksums of a whole log, by index, given its last entry. `known` is another log, which is updated in
   * place; the prefix that the two share is not traversed.
   */
  path(lastIndex: LogIndex, lastChecksum: number, known: number[]): number[] {
    if (known.length > lastIndex + 1) known.length = lastIndex + 1
    let checksum: number | undefined = lastChecksum
    for (let index = lastIndex; index >= 0 && known[index] !== checksum; index--) {
      known[index] = checksum
      checksum = this.#entries.get(keyOf(index, checksum))?.before
      if (checksum === undefined) break
    }
    return known
  }
}

/** Safe up to index 2^21. */
function keyOf(index: LogIndex, other: number): number {
  return index * 0x1_0000_0000 + other
}
