import { Level } from './feature-level.ts'
import { prefixBytes, Prefix, damaged, readRecord, sealedRecord } from './layout.ts'
import type { KvLimits } from './limits.ts'
import { SetHash, ElementKind } from './set-hash.ts'
import { SortedIds } from './sorted-ids.ts'
import type { StateChange, StateReader, HeldLease, LeaseListener } from './types.ts'
import { type ErrorDetail, invalid, refusal, refusalFor } from '../wire/error-detail.ts'
import { bytesFieldSize, type Reader, Writer } from '../wire/protobuf.ts'
import type { RecordedLease } from '../wire/revision-record.ts'

/** A key counts this many bytes beside its own, so that the limit of a lease bounds the number of its keys too. */
const KEY_BYTES = 800

/** About how many bytes a lease takes in a checkpoint. */
const LEASE_BYTES = 32

/** An odd number near 2⁶² divided by the golden ratio. */
const SPREAD = 0x278dde6e5fd29f05n

/** A key that is about to be put, and the lease that it asks for. */
export interface LeasePut {
  readonly key: Uint8Array
  readonly lease?: bigint | undefined
  /** It gets a lease of its own. */
  readonly ttlMs?: number | undefined
}

/** What the store has of a lease. */
type StoredLease = Pick<Lease, 'id' | 'ttlMs' | 'grantedBy' | 'isOwn' | 'renewedAtMs'>

/**
 * All leases, and which key has which. When a lease ends is for the leader to say: here it lives until an entry of the log
 * ends it.
 */
export class Leases {
  /** While it is set, collects the ids of leases that are granted or end, except those that go with their key. */
  touched: Set<bigint> | undefined
  /** See `leaseSalt`. */
  salt: bigint | undefined
  listener: LeaseListener | undefined
  readonly #limits: KvLimits
  readonly #hash = new SetHash()
  readonly #leases = new Map<bigint, Lease>()
  readonly #ids = new SortedIds()
  readonly #keyless = new Set<Lease>()
  /** By cell. */
  readonly #keys = new Map<number, LeasedKey>()
  /** Those that were changed since the last checkpoint was frozen. They are copies, because a checkpoint is encoded later. */
  #dirty = new Map<bigint, StoredLease | undefined>()
  /** Leases that were granted with a key, and have lost it. */
  #emptied: Lease[] = []

  constructor(limits: KvLimits) {
    this.#limits = limits
  }

  /** Reads all leases of the store, without their keys. Throws DamagedDataError if one is not what was written. */
  static async restore(reader: StateReader, limits: KvLimits): Promise<Leases> {
    const leases = new Leases(limits)
    for await (const page of reader.scan(prefixBytes(Prefix.Lease))) {
      for (const [storeKey, record] of page) leases.#add(decodeLease(storeKey, record))
    }
    return leases
  }

  get size(): number {
    return this.#leases.size
  }

  /** The number of keys that have a lease. */
  get keyCount(): number {
    return this.#keys.size
  }

  /** The set hash over all leases. */
  get hash(): bigint {
    return this.#hash.value
  }

  /** About how many bytes the next checkpoint will write of them. */
  get dirtyBytes(): number {
    return this.#dirty.size * LEASE_BYTES
  }

  find(id: bigint): Lease | undefined {
    return this.#leases.get(id)
  }

  all(): IterableIterator<Lease> {
    return this.#leases.values()
  }

  keyless(): Iterable<Lease> {
    return this.#keyless
  }

  *after(id: bigint): Iterable<Lease> {
    for (const next of this.#ids.after(id)) yield this.#leases.get(next)!
  }

  isLong({ ttlMs }: HeldLease): boolean {
    return ttlMs >= this.#limits.longLeaseMs
  }

  // ---- granted and gone ----

  /**
   * Grants a lease, or says why not. Check the room for it first.
   *
   * @param id 0n: one that is derived from the entry's index
   * @param index that of the entry
   * @param isOwn it is for one key, and goes with it
   */
  grant(id: bigint, ttlMs: number, index: number, isOwn = false): Lease | ErrorDetail {
    if (this.#leases.has(id)) return refusalFor('LEASE_EXISTS', `lease ${id} exists already`)
    if (ttlMs < 1) return invalid('the TTL of a lease must be at least 1 ms')
    return this.#grantFrom(id === 0n ? this.#idOf(BigInt(index)) : id, ttlMs, index, isOwn)
  }

  /**
   * Grants a lease for one key of a transaction. Ask `roomRefusal` first.
   *
   * @param ordinal the number of leases that the entry has granted before. It goes into the high bits of the id: consecutive ids
   * would be those of the next entries, and each later grant would have to search past all of them. A transaction has at most
   * 10,000 steps, nested ones included, so the id stays below 2⁶², and below those of tokens.
   */
  grantInTransaction(ttlMs: number, index: number, ordinal: number): Lease {
    return this.#grantFrom(this.#idOf((BigInt(ordinal) << 48n) + BigInt(index)), ttlMs, index, true)
  }

  /**
   * Spreads serial numbers over 62 bits, one to one, and differently in each cluster. So an id that was misread, or that comes from
   * another cluster, names no lease here.
   */
  #idOf(serial: bigint): bigint {
    return this.salt === undefined ? serial : BigInt.asUintN(62, (serial + this.salt) * SPREAD) || 1n
  }

  /** The refusal of an explicit grant; undefined if there is room for it. */
  grantRefusal(featureLevel: number): ErrorDetail | undefined {
    const { maxLeases, reservedLeases } = this.#limits
    return this.#refusalOfMore(1, maxLeases + (featureLevel >= Level.Identity ? reservedLeases : 0))
  }

  /** The refusal of the leases that puts with a TTL need; undefined if there is room for them. */
  roomRefusal(
    puts: readonly LeasePut[],
    find: (key: Uint8Array) => number,
    featureLevel: number,
  ): ErrorDetail | undefined {
    const { maxLeases } = this.#limits
    const expiring = puts.filter(({ ttlMs }) => ttlMs)
    const full = this.#refusalOfMore(expiring.length, maxLeases)
    if (full === undefined || featureLevel < Level.Identity) return full
    const reused = new Set(puts.map(({ lease }) => lease))
    const freesLease = ({ key }: LeasePut): boolean => {
      const leased = this.#keys.get(find(key))
      if (leased === undefined || leased.older !== undefined || leased.newer !== undefined) return false
      return leased.lease.isOwn && !reused.has(leased.lease.id)
    }
    return this.#refusalOfMore(expiring.filter((put) => !freesLease(put)).length, maxLeases)
  }

  #refusalOfMore(count: number, maxLeases: number): ErrorDetail | undefined {
    if (count === 0 || this.size + count <= maxLeases) return undefined
    const most = this.size < maxLeases ? `only ${maxLeases - this.size}` : 'no'
    return refusal('RESOURCE_EXHAUSTED', `too many leases: ${this.size} exist, and ${most} more can be granted`)
  }

  /** Grants a lease with the first free id from `id` on. */
  #grantFrom(id: bigint, ttlMs: number, index: number, isOwn: boolean): Lease {
    let free = id
    while (this.#leases.has(free)) free++
    const lease = new Lease(free, ttlMs, index, isOwn)
    this.#add(lease)
    this.#changed(lease)
    return lease
  }

  #changed({ id, ttlMs, grantedBy, isOwn, renewedAtMs }: Lease): void {
    this.#dirty.set(id, { id, ttlMs, grantedBy, isOwn, renewedAtMs })
  }

  /** Sets the cluster time from which the TTL of a lease counts; 0 clears it. */
  stamp(lease: Lease, renewedAtMs: number): void {
    if (lease.renewedAtMs === renewedAtMs) return
    lease.subtractFrom(this.#hash)
    lease.renewedAtMs = renewedAtMs
    lease.addTo(this.#hash)
    this.#changed(lease)
  }

  /** Takes over a lease of another cluster. If its id was granted again there, the keys stay with it. */
  adopt({ id, ttlMs, isOwn }: RecordedLease, index: number): void {
    const old = this.#leases.get(id)
    // It may have been renewed there.
    if (old?.ttlMs === ttlMs && old.isOwn === isOwn) return this.stamp(old, 0)
    if (old !== undefined) this.remove(old)
    const lease = this.#grantFrom(id, ttlMs, index, isOwn)
    lease.size = old?.size ?? 0
    lease.newest = old?.newest
    if (lease.newest !== undefined) this.#keyless.delete(lease)
    for (let key = lease.newest; key !== undefined; key = key.older) key.lease = lease
    if (isOwn) this.#emptied.push(lease)
  }

  #add(lease: Lease): void {
    this.#leases.set(lease.id, lease)
    this.#ids.add(lease.id)
    if (!lease.isOwn) this.#keyless.add(lease)
    this.listener?.granted(lease)
    if (!lease.isOwn) this.touched?.add(lease.id)
    lease.addTo(this.#hash)
  }

  /**
   * An entry is applied: removes leases that were granted with a key and have none any more, `most` at a time. Returns whether there
   * may be more.
   */
  settle(most = Infinity): boolean {
    if (this.#emptied.length === 0) return false
    const emptied = this.#emptied.splice(-most)
    for (const lease of emptied) if (lease.newest === undefined) this.remove(lease)
    return this.#emptied.length > 0
  }

  /** Removes a lease, whose keys must be gone, unless it is gone already. */
  remove(lease: Lease): void {
    if (this.#leases.get(lease.id) !== lease) return
    this.#leases.delete(lease.id)
    this.#ids.delete(lease.id)
    this.#keyless.delete(lease)
    this.listener?.removed(lease)
    lease.subtractFrom(this.#hash)
    if (!lease.isOwn) this.touched?.add(lease.id)
    this.#dirty.set(lease.id, undefined)
  }

  /**
   * The leases that an entry may end, of those that it names. Passes over those that are gone, and those that were granted
   * after `index`: the leader did not mean them. If the keys are too many for one entry, the last ones are left for another.
   */
  toEnd(ids: readonly bigint[], index: number): readonly Lease[] {
    const ending: Lease[] = []
    let size = 0
    for (const id of new Set(ids)) {
      const lease = this.#leases.get(id)
      if (lease === undefined || lease.grantedBy > index) continue
      size += lease.size
      if (ending.length > 0 && size > this.#limits.maxLeaseBytes) break
      ending.push(lease)
    }
    return ending
  }

  // ---- keys ----

  /**
   * The reason why keys cannot be put with the leases that they ask for; undefined if they can.
   *
   * @param mayBeLarge false below the feature level `EtcdRules`
   */
  refusalOf(
    puts: Iterable<LeasePut>,
    find: (key: Uint8Array) => number,
    mayBeLarge: boolean,
  ): ErrorDetail | undefined {
    const most = mayBeLarge ? this.#limits.maxLargeLeaseBytes : this.#limits.maxLeaseBytes
    const sizes = new Map<Lease, number>()
    for (const { key, lease: id = 0n } of puts) {
      if (id === 0n) continue
      const lease = this.#leases.get(id)
      if (lease === undefined) return unknownLease(id)
      if (this.#keys.get(find(key))?.lease === lease) continue
      const size = (sizes.get(lease) ?? lease.size) + KEY_BYTES + key.length
      if (size > most) return invalid(`lease ${id} has too many keys: split them across several leases`)
      sizes.set(lease, size)
    }
    return undefined
  }

  /** The lease of a key; 0n if it has none. */
  of(cell: number): bigint {
    // Most stores have no leases, and a range asks for each of its keys.
    return this.#keys.size === 0 ? 0n : (this.#keys.get(cell)?.lease.id ?? 0n)
  }

  /** Attaches a key that has no lease. Returns false if there is no such lease. */
  attach(cell: number, keyLength: number, id: bigint): boolean {
    const lease = this.#leases.get(id)
    if (lease === undefined) return false
    const key = { cell, lease, older: lease.newest, newer: undefined }
    if (lease.newest !== undefined) lease.newest.newer = key
    else this.#keyless.delete(lease)
    lease.newest = key
    lease.size += KEY_BYTES + keyLength
    this.#keys.set(cell, key)
    return true
  }

  /** Detaches a key from its lease. Returns the lease; 0n if it had none. */
  detach(cell: number, keyLength: number): bigint {
    const key = this.#keys.get(cell)
    if (key === undefined) return 0n
    const { lease, older, newer } = key
    if (older !== undefined) older.newer = newer
    if (newer !== undefined) newer.older = older
    else lease.newest = older
    lease.size -= KEY_BYTES + keyLength
    this.#keys.delete(cell)
    if (lease.isOwn && lease.newest === undefined) this.#emptied.push(lease)
    else if (lease.newest === undefined) this.#keyless.add(lease)
    return lease.id
  }

  /** The cells of a lease's keys, in no order. */
  cells({ newest }: Lease): number[] {
    const cells: number[] = []
    for (let key = newest; key !== undefined; key = key.older) cells.push(key.cell)
    return cells
  }

  /** The leases that were granted or stamped since the last call, and the store keys of those that have gone. May be iterated once. */
  freeze(): Iterable<StateChange> {
    const frozen = this.#dirty
    this.#dirty = new Map()
    return changesOf(frozen)
  }
}

function* changesOf(leases: ReadonlyMap<bigint, StoredLease | undefined>): Iterable<StateChange> {
  for (const [id, lease] of leases) yield lease === undefined ? [leaseKey(id), undefined] : encodeLease(lease)
}

function unknownLease(id: bigint): ErrorDetail {
  const message = `lease ${id} is not known: it was revoked, has expired, or was never granted`
  return refusalFor('LEASE_NOT_FOUND', message)
}

/** A key in the list of its lease. */
export interface LeasedKey {
  readonly cell: number
  lease: Lease
  older: LeasedKey | undefined
  newer: LeasedKey | undefined
}

/** A lease: its keys are deleted when it ends. */
export class Lease implements HeldLease {
  readonly id: bigint
  readonly ttlMs: number
  /** The index of the entry that granted it. It tells the lease from an earlier one with the same id. */
  readonly grantedBy: number
  /** It was granted with a key, and goes when it has no key any more. */
  readonly isOwn: boolean
  /** The size of its keys, as the limit counts them. */
  size = 0
  /** The key that was attached last. */
  newest: LeasedKey | undefined = undefined
  renewedAtMs = 0
  endsAt = 0
  queuePosition = 0

  constructor(id: bigint, ttlMs: number, grantedBy: number, isOwn: boolean) {
    this.id = id
    this.ttlMs = ttlMs
    this.grantedBy = grantedBy
    this.isOwn = isOwn
  }

  /** Adds the lease to a hash. Its keys are in the hash of the keys. */
  addTo(hash: SetHash): void {
    hash.add(ElementKind.Lease, 0, leaseNumber(this.id), this.ttlMs, this.grantedBy, this.#ownAndStamp)
  }

  /** Takes the lease out of a hash. */
  subtractFrom(hash: SetHash): void {
    hash.subtract(ElementKind.Lease, 0, leaseNumber(this.id), this.ttlMs, this.grantedBy, this.#ownAndStamp)
  }

  /** An element of a hash has only four numbers. */
  get #ownAndStamp(): number {
    return Number(this.isOwn) + 2 * this.renewedAtMs
  }
}

/** A number that stands for the id of a lease in hashes, which take 53 bits. 0 for no lease. */
export function leaseNumber(id: bigint): number {
  return id === 0n ? 0 : Number(BigInt.asUintN(53, id ^ (id >> 53n)))
}

/** The key of a lease in the store. */
export function leaseKey(id: bigint): Buffer {
  const key = Buffer.allocUnsafe(9)
  key[0] = Prefix.Lease
  key.writeBigUInt64BE(id, 1)
  return key
}

/**
 * Encodes a lease for the store. The rows say which keys it has.
 *
 *     message Lease {
 *       uint64 ttl_ms = 1; uint64 granted_by = 2; bool is_own = 3; uint64 renewed_at_ms = 4;
 *       fixed32 checksum = 15;  // see seal() in layout.ts
 *     }
 */
export function encodeLease({ id, ttlMs, grantedBy, isOwn, renewedAtMs }: StoredLease): StateChange {
  const storeKey = leaseKey(id)
  const writer = new Writer(3 * bytesFieldSize(8))
  writer.uint(1, ttlMs)
  writer.uint(2, grantedBy)
  writer.optionalBool(3, isOwn)
  writer.optionalUint(4, renewedAtMs)
  return [storeKey, sealedRecord(storeKey, writer.finish())]
}

/** Decodes a lease. Throws DamagedDataError if it is not what was written under this key. */
export function decodeLease(storeKey: Uint8Array, record: Uint8Array): Lease {
  return readRecord(storeKey, record, (reader) => readLeaseRecord(storeKey, reader))
}

function readLeaseRecord(storeKey: Uint8Array, reader: Reader): Lease {
  let ttlMs = 0
  let grantedBy = 0
  let isOwn = false
  let renewedAtMs = 0
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x08) ttlMs = reader.uint()
    else if (tag === 0x10) grantedBy = reader.uint()
    else if (tag === 0x18) isOwn = reader.bool()
    else if (tag === 0x20) renewedAtMs = reader.uint()
    else reader.skip(tag)
  }
  if (ttlMs === 0 || storeKey.length !== 9) throw damaged(storeKey, 'it is not a valid lease')
  const lease = new Lease(Buffer.from(storeKey).readBigUInt64BE(1), ttlMs, grantedBy, isOwn)
  lease.renewedAtMs = renewedAtMs
  return lease
}
