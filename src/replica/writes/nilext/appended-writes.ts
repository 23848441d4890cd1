import type { LogIndex } from '../../../raft/types.ts'
import type { FastWrite } from './fast-write.ts'

interface AppendedWrite<Caller> {
  readonly index: LogIndex
  readonly keys: readonly string[]
  /** The last preceding entry that may end its session or revoke its user's permissions. */
  readonly after: LogIndex
  readonly caller: Caller
}

/**
 * The fast writes in a leader's log that have not been applied yet.
 *
 * Once such an entry is on the leader's disk, the leader holds the write: any node elected with its vote has the
 * entry too. From then on, the client may consider the write complete. So it must not be rejected when it is applied,
 * and reads of its keys must wait until then.
 */
export class AppendedWrites<Caller> {
  /** In log order, like `#held`. */
  #unwritten: AppendedWrite<Caller>[] = []
  #held: AppendedWrite<Caller>[] = []
  /** The newest held write for each key. */
  readonly #byKey = new Map<string, LogIndex>()
  #lastAccessChange: LogIndex = 0

  /** Records that an entry was appended that may end sessions or revoke permissions. */
  accessChangeAppended(index: LogIndex): void {
    this.#lastAccessChange = index
  }

  /** Records that a fast write was appended. */
  appended(index: LogIndex, { keys }: FastWrite, caller: Caller): void {
    this.#unwritten.push({ index, keys, after: this.#lastAccessChange, caller })
  }

  /**
   * Records that the log is on disk up to `upTo`, and calls `onHeld` for each newly held write. Holding a write
   * requires knowing the sessions and permissions at the time it will be applied. So a write takes the normal path if
   * it follows an unapplied entry that may change them.
   *
   * @param isSafe returns true if the caller's session and permissions will still be valid then
   */
  written(
    upTo: LogIndex,
    applied: LogIndex,
    isSafe: (caller: Caller) => boolean,
    onHeld: (caller: Caller) => void,
  ): void {
    let count = 0
    for (const write of this.#unwritten) {
      const { index, keys, after: lastAccessChange, caller } = write
      if (index > upTo) break
      count++
      if (index <= applied || lastAccessChange > applied || !isSafe(caller)) continue
      this.#held.push(write)
      for (const key of keys) this.#byKey.set(key, index)
      onHeld(caller)
    }
    this.#unwritten.splice(0, count)
  }

  /** Records that all entries up to `upTo` have been applied. */
  applied(upTo: LogIndex): void {
    let count = 0
    for (const { index, keys } of this.#held) {
      if (index > upTo) break
      count++
      for (const key of keys) if (this.#byKey.get(key) === index) this.#byKey.delete(key)
    }
    this.#held.splice(0, count)
  }

  /** True if some writes are not yet known to be on disk. */
  get hasUnwritten(): boolean {
    return this.#unwritten.length > 0
  }

  /** The number of writes that are held but not yet applied. */
  get size(): number {
    return this.#held.length
  }

  /** The index of the newest held write; 0 if there is none. */
  get newest(): LogIndex {
    return this.#held.at(-1)?.index ?? 0
  }

  /** The index of the newest held write to a key; 0 if there is none. */
  newestOf(key: string): LogIndex {
    return this.#byKey.get(key) ?? 0
  }

  /** The index of the newest held write to any key in [`from`, `to`); 0 if there is none. */
  newestIn(from: string, to: string | undefined): LogIndex {
    let newest = 0
    for (const [key, index] of this.#byKey)
      if (index > newest && key >= from && (to === undefined || key < to)) newest = index
    return newest
  }

  /** Called when this node loses leadership. */
  clear(): void {
    this.#unwritten = []
    this.#held = []
    this.#byKey.clear()
    this.#lastAccessChange = 0
  }
}
