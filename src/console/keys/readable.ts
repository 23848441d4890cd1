import { nextTurn } from '../../common/clock.ts'
import { ANY_USER } from '../../kv/access/permissions.ts'
import { keyAfter, type KeyRange } from '../../wire/keys/range.ts'
import type { KeyEntry } from '../../wire/types.ts'
import type { ConsoleCaller, ConsoleDeps } from '../method.ts'
import { type ConsoleStore, prefixRange } from './store.ts'

/** The number of keys that a search reads before yielding to the event loop. */
const SEARCH_BATCH_KEYS = 500

/** The bytes of values or history that are read before yielding to the event loop. */
export const TURN_BYTES = 256 * 1024

/** Returns the functions that confine a listing to the keys that its caller may read. */
export function readableKeys({ replica, clock }: ConsoleDeps, store: ConsoleStore) {
  function isAllowed({ user }: ConsoleCaller, access: 'read' | 'write', range: KeyRange): boolean {
    return replica.accessControl.refusalOf(user, { ...ANY_USER, [access]: [range] }) === undefined
  }

  /** The parts of a range that the caller may read. The store rejects a range that extends beyond them. */
  function readable(caller: ConsoleCaller, range: KeyRange): KeyRange[] {
    if (isAllowed(caller, 'read', range)) return [range]
    return replica.accessControl.permittedKeys(caller.user, 'read')?.within(range) ?? []
  }

  /** Yields the readable keys under a prefix, starting at `start`, one batch per event loop turn. */
  async function* batches(
    caller: ConsoleCaller,
    prefix: Uint8Array,
    start: Uint8Array,
  ): AsyncGenerator<KeyEntry[]> {
    let from = start
    for (const range of readable(caller, prefixRange(prefix))) {
      if (Buffer.compare(from, range.from) < 0) from = range.from
      while (range.to === undefined || Buffer.compare(from, range.to) < 0) {
        const query = { from, to: range.to, limit: SEARCH_BATCH_KEYS, keysOnly: true }
        const { entries, more } = await store.range(caller, query)
        const last = entries.at(-1)
        if (last === undefined) break
        yield entries
        from = keyAfter(last.key)
        await nextTurn(clock)
        if (!more) break
      }
    }
  }

  return { isAllowed, readable, batches }
}
