import type { Change, Entry } from '../../../client/calls/results.ts'
import { jsonEntry, jsonKey, type Notation } from '../../input/values.ts'

/** The net effect of all changes to one key. */
interface NetChange {
  readonly key: Uint8Array
  /** The entry before the first change. */
  readonly before: Entry | undefined
  /** The key's modRevision after the last change; 0 if that deleted it. */
  readonly ifRevision: number
  readonly effect: 'none' | 'leased' | 'reversible'
}

/** The inverse of a series of changes. It holds one old value per key, however often the key changed. */
export class UndoPlan {
  readonly #keys = new Map<string, NetChange>()

  /** Changes must be added in revision order. */
  add({ key, previous, entry }: Change): void {
    const name = Buffer.from(key).toString('latin1')
    const { before } = this.#keys.get(name) ?? { before: previous }
    const ifRevision = entry?.modRevision ?? 0
    if (before === undefined && entry === undefined) this.#keys.delete(name)
    else this.#keys.set(name, { key, before, ifRevision, effect: effectOf(before, entry) })
  }

  /** The keys that have changed, but are left alone because of their leases. */
  leasedKeys(): Uint8Array[] {
    return [...this.#keys.values()].filter(({ effect }) => effect === 'leased').map(({ key }) => key)
  }

  /** The lines for `balsa import`. They have no `key` field, so a release that would ignore the guard refuses them. */
  *lines(notation: Notation): Generator<string> {
    for (const name of [...this.#keys.keys()].sort()) {
      const { key, before, ifRevision, effect } = this.#keys.get(name)!
      if (effect !== 'reversible') continue
      const old = jsonEntry(before, notation)
      const { key: text, encoding } = old ?? jsonKey(key, notation)
      const operation = old === null ? { delete: text } : { put: text, value: old.value }
      yield JSON.stringify({ ...operation, encoding, ifRevision })
    }
  }
}

function effectOf(before: Entry | undefined, after: Entry | undefined): NetChange['effect'] {
  if (before && after && before.lease === after.lease && Buffer.compare(before.value, after.value) === 0)
    return 'none'
  // Recreating a lock's key would block it forever, and deleting one would take the lock from its holder.
  return (before ?? after)?.lease === undefined ? 'reversible' : 'leased'
}
