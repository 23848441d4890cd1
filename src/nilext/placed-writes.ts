import type { LogIndex } from '../raft/types.ts'
import type { FastWrite } from './fast-write.ts'

interface Placed<Caller> {
  readonly index: LogIndex
  readonly keys: readonly string[]
  /** The last entry before it that may end its session, or take its user's rights. */
  readonly after: LogIndex
  readonly caller: Caller
}

/**
 * The fast writes in a leader's log that are not applied yet.
 *
 * Once such an entry is on its disk, the leader holds the write: a node that is elected with its vote has the entry, too. From
 * then on the client may count the write as done. So it must not be refused when it is applied, and whoever reads its keys
 * must wait for that.
 */
export class PlacedWrites<Caller> {
  /** In the order of the log, like those that are held. */
  #unwritten: Placed<Caller>[] = []
  #held: Placed<Caller>[] = []
  /** The newest held write of each key. */
  readonly #byKey = new Map<string, LogIndex>()
  #lastChange: LogIndex = 0

  /** An entry that may end sessions or take rights is in the log. */
  changesRules(index: LogIndex): void {
    this.#lastChange = index
  }

  /** A fast write is in the log. */
  placed(index: LogIndex, { keys }: FastWrite, caller: Caller): void {
    this.#unwritten.push({ index, keys, after: this.#lastChange, caller })
  }

  /**
   * The log is on disk up to `upTo`. Calls `held` for each write that is held from now on. That needs the sessions and rights
   * as they will be when it is applied. So a write with an entry before it that may change them, and is not applied, goes the normal way.
   *
   * @param isSafe true if the caller's session and rights stay until then
   */
  written(
    upTo: LogIndex,
    applied: LogIndex,
    isSafe: (caller: Caller) => boolean,
    held: (caller: Caller) => void,
  ): void {
    let count = 0
    for (const placed of this.#unwritten) {
      const { index, keys, after, caller } = placed
      if (index > upTo) break
      count++
      if (index <= applied || after > applied || !isSafe(caller)) continue
      this.#held.push(placed)
      for (const key of keys) this.#byKey.set(key, index)
      held(caller)
    }
    this.#unwritten.splice(0, count)
  }

  /** All entries up to `upTo` are applied. */
  applied(upTo: LogIndex): void {
    let count = 0
    for (const { index, keys } of this.#held) {
      if (index > upTo) break
      count++
      for (const key of keys) if (this.#byKey.get(key) === index) this.#byKey.delete(key)
    }
    this.#held.splice(0, count)
  }

  /** True if there are writes that are not known to be on disk. */
  get waits(): boolean {
    return this.#unwritten.length > 0
  }

  /** The number of writes that are held and not applied. */
  get size(): number {
    return this.#held.length
  }

  /** The newest held write; 0 if there is none. */
  get newest(): LogIndex {
    return this.#held.at(-1)?.index ?? 0
  }

  /** The newest held write of a key; 0 if there is none. */
  newestOf(key: string): LogIndex {
    return this.#byKey.get(key) ?? 0
  }

  /** The newest held write of a key from `from` on and before `to`; 0 if there is none. */
  newestIn(from: string, to: string | undefined): LogIndex {
    let newest = 0
    for (const [key, index] of this.#byKey)
      if (index > newest && key >= from && (to === undefined || key < to)) newest = index
    return newest
  }

  /** This node no longer leads. */
  clear(): void {
    this.#unwritten = []
    this.#held = []
    this.#byKey.clear()
    this.#lastChange = 0
  }
}
