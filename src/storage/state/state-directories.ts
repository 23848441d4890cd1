import type { Clock } from '../../common/clock.ts'
import { BrokenInvariantError } from '../../common/errors.ts'
import type { Disk } from '../disk.ts'
import { LevelStateStore, type LevelStateStoreOptions } from './level-state-store.ts'
import type { SummarySettings } from './row-summaries.ts'
import type { StateStore } from './state-store.ts'

/** State databases are named with this prefix followed by a number. */
export const STATE_PREFIX = 'state-'

type OpenOptions = Pick<LevelStateStoreOptions, 'createIfMissing' | 'verifiesRows'>

/**
 * Manages the current state, and any others left next to it. The log's state record names the current one. A crash
 * can leave others behind: snapshots that were never installed, and states that a snapshot replaced (§5).
 */
export class StateDirectories {
  readonly #disk: Disk
  readonly #clock: Clock
  readonly #summaries: SummarySettings | undefined
  #name: string
  #store: StateStore | undefined
  #lastNumber = 0

  /** @param name the current state */
  constructor(disk: Disk, clock: Clock, name: string, summaries?: SummarySettings) {
    this.#summaries = summaries
    this.#disk = disk
    this.#clock = clock
    this.#name = name
  }

  get store(): StateStore {
    if (this.#store === undefined) throw new BrokenInvariantError('The state is not open')
    return this.#store
  }

  /** Opens the current state and removes all others. The state is only created on the first start. */
  async open(options: OpenOptions): Promise<void> {
    this.#store = await this.#open(this.#name, options)
    for (const name of await this.#disk.list()) {
      if (!name.startsWith(STATE_PREFIX)) continue
      this.#lastNumber = Math.max(this.#lastNumber, Number(name.slice(STATE_PREFIX.length)) || 0)
      if (name !== this.#name) await this.#disk.removeDatabase(name)
    }
  }

  newName(): string {
    return `${STATE_PREFIX}${++this.#lastNumber}`
  }

  async replace(name: string, adopt: (store: StateStore) => Promise<void>): Promise<void> {
    // Each row was verified just before it was written.
    const store = await this.#open(name, { createIfMissing: false, verifiesRows: false })
    try {
      await adopt(store)
    } catch (error) {
      await store.close()
      throw error
    }
    const [old, oldName] = [this.store, this.#name]
    this.#store = store
    this.#name = name
    await old.close()
    await this.#disk.removeDatabase(oldName)
  }

  async close(): Promise<void> {
    await this.#store?.close()
  }

  async #open(name: string, options: OpenOptions): Promise<StateStore> {
    const [disk, clock, summaries] = [this.#disk, this.#clock, this.#summaries]
    const store = new LevelStateStore({ disk, name, clock, summaries, ...options })
    await store.open()
    return store
  }
}

/** Returns an unused name for a state. If that state never becomes current, the node removes it on its next start. */
export async function unusedStateName(disk: Pick<Disk, 'list'>): Promise<string> {
  const numbers = (await disk.list()).map((name) => Number(/^state-(\d+)$/.exec(name)?.[1] ?? 0))
  return `state-${Math.max(0, ...numbers) + 1}`
}
