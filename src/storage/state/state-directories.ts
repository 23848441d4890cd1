import type { Clock } from '../../common/clock.ts'
import { BrokenInvariantError } from '../../common/errors.ts'
import type { Disk } from '../disk.ts'
import { LevelStateStore, type LevelStateStoreOptions } from './level-state-store.ts'
import type { SummarySettings } from './row-summaries.ts'
import type { StateStore } from './state-store.ts'

/** State databases are named with this prefix followed by a number. */
export const STATE_PREFIX = 'state-'

/**
 * How far an unfinished state's number can be ahead of the current one. Up to 0.6.0, each snapshot that was offered
 * took a number.
 */
const MAX_SKIPPED_NUMBERS = 100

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

  /** Opens the current state and removes the leftovers. The state is only created on the first start. */
  async open(options: OpenOptions): Promise<void> {
    this.#store = await this.#open(this.#name, options)
    await removeLeftoverStates(this.#disk, this.#name)
  }

  newName(): Promise<string> {
    return unusedStateName(this.#disk, this.#name)
  }

  /** The size of the current state, and of one that is being built. */
  async diskBytes(): Promise<number> {
    const names = [this.#name, ...(await otherStates(this.#disk, this.#name))]
    const sizes = await Promise.all(names.map((name) => this.#disk.databaseBytes(name)))
    return sizes.reduce((sum, size) => sum + size, 0)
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

/** Returns the number in the name of a state or of its migration's scratch database, or NaN for any other name. */
export function stateNumberOf(name: string): number {
  return Number(/^state-([1-9]\d*)(-sorting)?$/.exec(name)?.[1])
}

/** Returns the first unused name after the current one. The next start removes that state, unless it has become current. */
export async function unusedStateName(disk: Pick<Disk, 'list'>, current: string): Promise<string> {
  const names = await disk.list()
  let number = stateNumberOf(current) + 1
  while (names.includes(`${STATE_PREFIX}${number}`)) number++
  return `${STATE_PREFIX}${number}`
}

/** Removes the states that were replaced or never finished, and nothing that only has such a name. */
export async function removeLeftoverStates(disk: Disk, current: string): Promise<void> {
  for (const name of await otherStates(disk, current)) await disk.removeDatabase(name)
}

/** The states besides this one that the node itself may have made. */
export async function otherStates(disk: Disk, current: string): Promise<string[]> {
  const found: string[] = []
  for (const name of await disk.list()) {
    const isReachable = stateNumberOf(name) <= stateNumberOf(current) + MAX_SKIPPED_NUMBERS
    if (name !== current && isReachable && (await disk.kindOf(name)) !== 'foreign') found.push(name)
  }
  return found
}
