import { crc32 } from 'node:zlib'
import { DamagedDataError } from '../common/errors.ts'
import { checkSeal, damaged, type Meta, Prefix } from './layout.ts'
import { decodeLease, leaseNumber } from './leases.ts'
import { RowReader } from './rows/change.ts'
import type { Lineage } from './history/lineage.ts'
import type { AccessControl } from './access/access-control.ts'
import { decodeSession } from './sessions.ts'
import { ElementKind, SetHash } from './set-hash.ts'
import { archiveAndStandbyState } from '../wire/recovery/archive-and-standby.ts'

/** The state that replicas share, apart from their keys, sessions and leases. */
export type StorePosition = Pick<
  Meta,
  'revision' | 'compactedRevision' | 'clusterTimeMs' | 'featureLevel' | 'archiveAndStandby'
> & { readonly accessControl: Pick<AccessControl, 'checksum'>; readonly lineage: Pick<Lineage, 'checksum'> }

/** The hashes of the individual parts of a state. */
export type PartHashes = Pick<Meta, 'keysHash' | 'sessionsHash' | 'leasesHash' | 'timesHash'>

/** The hash of everything that replicas at the same applied index have in common, as 16 hexadecimal digits. */
export function combinedHash(parts: PartHashes, position: StorePosition): string {
  const { revision, clusterTimeMs, compactedRevision, featureLevel, accessControl, lineage } = position
  const store = new SetHash()
  store.add(
    ElementKind.Store,
    accessControl.checksum,
    revision,
    clusterTimeMs,
    compactedRevision,
    featureLevel,
  )
  // Without a lineage, the hash is the one that releases without lineages have stored.
  if (lineage.checksum !== 0) store.add(ElementKind.Lineage, lineage.checksum, 0, 0, 0, 0)
  const archiveAndStandby = archiveAndStandbyState.encode(position.archiveAndStandby)
  if (archiveAndStandby.length > 0)
    store.add(ElementKind.ArchiveAndStandby, crc32(archiveAndStandby), 0, 0, 0, 0)
  const sum = BigInt.asUintN(
    64,
    parts.keysHash + parts.sessionsHash + parts.leasesHash + parts.timesHash + store.value,
  )
  return sum.toString(16).padStart(16, '0')
}

/** Recomputes a state's hash from the records in its store, in any order. */
export class StateHasher {
  readonly #liveKeys = new SetHash()
  readonly #sessions = new SetHash()
  readonly #leases = new SetHash()
  readonly #times = new SetHash()
  #keyCount = 0
  #sessionCount = 0

  /** The number of keys counted so far. */
  get keys(): number {
    return this.#keyCount
  }

  /** The number of sessions counted so far. */
  get sessions(): number {
    return this.#sessionCount
  }

  /**
   * Adds a record of any kind.
   *
   * @param liveMask for a row of changes, which of them are their keys' current ones; see `LiveRows.of`
   * @throws DamagedDataError if the record is damaged or belongs under another key
   */
  add(storeKey: Uint8Array, record: Uint8Array, liveMask: number): void {
    if (storeKey[0] === Prefix.Row) {
      checkSeal(storeKey, record)
      this.#addChanges(storeKey, record, liveMask)
    } else if (storeKey[0] === Prefix.Session) {
      const session = decodeSession(storeKey, record)
      this.#sessionCount++
      session.addTo(this.#sessions)
      for (const response of session.responses()) session.addResponseTo(this.#sessions, response)
    } else if (storeKey[0] === Prefix.Lease) {
      decodeLease(storeKey, record).addTo(this.#leases)
    } else if (storeKey[0] === Prefix.Times) {
      this.#times.add(ElementKind.Times, checkSeal(storeKey, record), 0, 0, 0, 0)
    } else {
      checkSeal(storeKey, record)
    }
  }

  #addChanges(storeKey: Uint8Array, row: Uint8Array, liveMask: number): void {
    try {
      for (const change = new RowReader(row); change.next();) {
        if ((liveMask & (1 << change.position)) === 0) continue
        if (change.isDeletion) throw damaged(storeKey, 'a deleted key is marked as live')
        this.#keyCount++
        const { checksum, revision, createRevision, version, lease } = change
        this.#liveKeys.add(ElementKind.Key, checksum, revision, version, createRevision, leaseNumber(lease))
      }
    } catch (error) {
      if (error instanceof DamagedDataError) throw error
      throw damaged(storeKey, 'it cannot be decoded', error)
    }
  }

  /** The hash of everything added so far, for a store at this position. */
  hash(position: StorePosition): string {
    return combinedHash(this.parts, position)
  }

  get parts(): PartHashes {
    return {
      keysHash: this.#liveKeys.value,
      sessionsHash: this.#sessions.value,
      leasesHash: this.#leases.value,
      timesHash: this.#times.value,
    }
  }
}
