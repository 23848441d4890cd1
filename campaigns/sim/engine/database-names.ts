import type { DatabaseFiles } from './database.ts'
import type { Rng } from './rng.ts'

/**
 * The databases in a directory, and the changes to their names that a power loss can undo. It is stricter than common
 * file systems, on which a sync of one name also makes the earlier ones durable.
 */
export class DatabaseNames {
  readonly present = new Map<string, DatabaseFiles>()
  readonly #unsynced = new Set<string>()
  readonly #removed = new Map<string, DatabaseFiles>()

  add(name: string, files: DatabaseFiles, isDurable: boolean): void {
    this.present.set(name, files)
    this.#removed.delete(name)
    if (!isDurable) this.#unsynced.add(name)
  }

  synced(name: string): void {
    this.#unsynced.delete(name)
  }

  /** @param isDurable if false, a power loss may bring the database back */
  remove(name: string, isDurable: boolean): void {
    const files = this.present.get(name)
    this.present.delete(name)
    this.#unsynced.delete(name)
    if (files !== undefined && !isDurable) this.#removed.set(name, files)
  }

  /** Replaces all databases with durable ones. */
  reset(databases: ReadonlyMap<string, DatabaseFiles>): void {
    for (const each of [this.present, this.#unsynced, this.#removed]) each.clear()
    for (const [name, files] of databases) this.present.set(name, files)
  }

  /** Each database whose name has changed ends up whole, partial or absent. */
  losePower(rng: Rng): void {
    for (const [name, files] of this.#removed) this.present.set(name, files)
    for (const name of [...this.#unsynced, ...this.#removed.keys()]) {
      const fate = rng.pick(['whole', 'partial', 'absent'])
      if (fate === 'absent') this.present.delete(name)
      else if (fate === 'partial') this.present.get(name)!.isPartial = true
    }
    this.#unsynced.clear()
    this.#removed.clear()
  }
}
