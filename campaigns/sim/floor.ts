import { decodeFeatureLevel, OLDEST_LEVEL } from '../../src/kv/feature-level.ts'
import { EntryKind, type LogEntry, type Term } from '../../src/raft/types.ts'

/** The core writes these by itself, and they mean the same at every level. */
const CORE_KINDS: readonly EntryKind[] = [EntryKind.NoOp, EntryKind.Configuration]

/**
 * Checks, for one process, that no client's entry precedes the one that raises the level to `OLDEST_LEVEL`. The rules
 * of an old level would apply to it. An append counts even if it is never committed.
 */
export class FloorCheck {
  readonly #broken: (what: string) => void
  #raisedInTerm: Term = 0

  constructor(broken: (what: string) => void) {
    this.#broken = broken
  }

  /** The process has appended an entry as the leader, while its state was at this level. */
  appended({ data, index, kind, term }: LogEntry, level: number): void {
    if (kind === EntryKind.FeatureLevel && decodeFeatureLevel(data) >= OLDEST_LEVEL) this.#raisedInTerm = term
    if (level >= OLDEST_LEVEL || this.#raisedInTerm === term) return
    // Recovered writes open a term. They were accepted after an earlier term's rise, which `applied` verifies.
    if (!CORE_KINDS.includes(kind) && kind !== EntryKind.Recovery)
      this.#broken(`appended entry ${index} before it raised the level in term ${term}`)
  }

  /** The process has applied an entry, which left its state at this level. */
  applied({ index, kind }: LogEntry, level: number): void {
    if (level < OLDEST_LEVEL && !CORE_KINDS.includes(kind))
      this.#broken(`applied entry ${index} at level ${level}`)
  }
}
