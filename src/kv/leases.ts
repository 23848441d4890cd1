import { RESERVE_SHARES, type ReserveUse } from '../wire/commands/grant-lease.ts'
import { Level } from './feature-level.ts'
import { OldLevel } from './old-levels.ts'
import { prefixBytes, Prefix, damaged, readRecord, sealedRecord } from './layout.ts'
import type { KvLimits } from './limits.ts'
import { SetHash, ElementKind } from './set-hash.ts'
import { SortedSet } from '../common/sorted-set.ts'
import type { StateChange, StateReader, HeldLease, LeaseListener } from './types.ts'
import { type ErrorDetail, invalid, refusal, refusalFor } from '../wire/errors/error-detail.ts'
import { type LeaseOwner, leaseOwner } from '../wire/keys/leases.ts'
import { bytesFieldSize, type Reader, Writer } from '../wire/encoding/protobuf.ts'
import type { RecordedLease } from '../wire/recovery/revision-record.ts'

/**
 * Each key counts for this many bytes on top of its length, so that a lease's size limit also bounds its number of
 * keys.
 */
const KEY_OVERHEAD_BYTES = 800

/** The approximate size of a lease in a checkpoint, in bytes. */
const LEASE_BYTES = 32

/** An odd number close to 2⁶² divided by the golden ratio. */
const ID_MULTIPLIER = 0x278dde6e5fd29f05n

/** A key that is about to be put, and the lease that the put requests. */
export interface LeasePut {
  readonly key: Uint8Array
  readonly lease?: bigint | undefined
  /** If set, the key gets a lease of its own. */
  readonly ttlMs?: number | undefined
}

/** The optional fields of an explicit grant. */
type LeaseNotes = Partial<Pick<Lease, 'isReserved' | 'owner'>>

/** The stored fields of a lease. */
type StoredLease = Pick<Lease, 'id' | 'ttlMs' | 'grantedBy' | 'isOwn' | 'renewedAtMs'> & LeaseNotes

/**
 * All leases, and the keys attached to them. The leader decides when a lease expires: here, it lives until a log
 * entry removes it.
 */
export class Leases {
  /** While set, collects the ids of leases that are granted or removed, except for `isOwn` leases. */
  touched: Set<bigint> | undefined
  /** See `leaseSalt`. */
  salt: bigint | undefined
  listener: LeaseListener | undefined
  longCount = 0
  /** The leases that came from the reserve of locks and jobs. They count toward no other limit. */
  #reservedCount = 0
  readonly #limits: KvLimits
  readonly #hash = new SetHash()
  readonly #leases = new Map<bigint, Lease>()
  readonly #ids = new SortedSet<bigint>()
  readonly #keyless = new Set<Lease>()
  /** Keyed by cell. */
  readonly #keys = new Map<number, LeasedKey>()
  /**
   * The leases changed since the last checkpoint was frozen. They are copies, because a checkpoint is encoded later.
   */
  #dirty = new Map<bigint, StoredLease | undefined>()
  /** Leases that were granted with a key and have since lost it. */
  #emptied: Lease[] = []

  constructor(limits: KvLimits) {
    this.#limits = limits
  }

  /** Reads all leases from the store, without their keys. Throws DamagedDataError if one is damaged. */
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

  /** The set hash of all leases. */
  get hash(): bigint {
    return this.#hash.value
  }

  /** The approximate size of the leases in the next checkpoint, in bytes. */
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

  // ---- granting and removing ----

  /**
   * Grants a lease, or returns a refusal. Check that there is room for it first.
   *
   * @param id 0n to derive an id from the entry's index
   * @param index the entry's index
   * @param isOwn true if the lease is for a single key, and is removed along with it
   */
  grant(id: bigint, ttlMs: number, index: number, isOwn = false, notes?: LeaseNotes): Lease | ErrorDetail {
    if (this.#leases.has(id)) return refusalFor('LEASE_EXISTS', `lease ${id} exists already`)
    if (ttlMs < 1) return invalid('the TTL of a lease must be at least 1 ms')
    return this.#grantFrom(id === 0n ? this.#idOf(BigInt(index)) : id, ttlMs, index, isOwn, notes)
  }

  /**
   * Grants a lease for one key in a transaction. Call `capacityRefusal` first.
   *
   * @param ordinal the number of leases that the entry has already granted. It goes into the high bits of the id:
   *   consecutive ids would collide with those of the next entries, and every later grant would have to search past
   *   all of them. A transaction has at most 10,000 steps, including nested ones, so the id stays below 2⁶², and
   *   therefore below the ids of tokens.
   */
  grantInTransaction(ttlMs: number, index: number, ordinal: number): Lease {
    return this.#grantFrom(this.#idOf((BigInt(ordinal) << 48n) + BigInt(index)), ttlMs, index, true)
  }

  /**
   * Maps serial numbers one-to-one onto 62 bits, differently in each cluster, so that a mistyped id, or one from
   * another cluster, does not match a lease here.
   */
  #idOf(serial: bigint): bigint {
    return this.salt === undefined ? serial : BigInt.asUintN(62, (serial + this.salt) * ID_MULTIPLIER) || 1n
  }

  /**
   * Decides where an explicit grant finds room. Once expiring keys have used up their leases, locks and jobs take the
   * first part of their reserve, so that records leave the other grants their room. The rest of it is the last resort.
   */
  roomFor(use: ReserveUse | undefined, featureLevel: number): 'ordinary' | 'reserve' | ErrorDetail {
    const { maxLeases, reservedLeases } = this.#limits
    const prefersReserve = use !== undefined && this.size - this.#reservedCount >= maxLeases
    if (prefersReserve && this.#hasReserveFor('job', featureLevel)) return 'reserve'
    const full = this.#limitRefusal(1, maxLeases + (featureLevel >= OldLevel.Identity ? reservedLeases : 0))
    if (full === undefined) return 'ordinary'
    return use !== undefined && this.#hasReserveFor(use, featureLevel) ? 'reserve' : full
  }

  #hasReserveFor(use: ReserveUse, featureLevel: number): boolean {
    return (
      featureLevel >= Level.Reserves && this.#reservedCount < this.#limits.lockLeases * RESERVE_SHARES[use]
    )
  }

  /** Returns a refusal if there is no room for the leases that puts with a TTL need, or undefined if there is. */
  capacityRefusal(
    puts: readonly LeasePut[],
    find: (key: Uint8Array) => number,
    featureLevel: number,
  ): ErrorDetail | undefined {
    const { maxLeases } = this.#limits
    const expiring = puts.filter(({ ttlMs }) => ttlMs)
    const full = this.#limitRefusal(expiring.length, maxLeases)
    if (full === undefined || featureLevel < OldLevel.Identity) return full
    const reused = new Set(puts.map(({ lease }) => lease))
    const freesLease = ({ key }: LeasePut): boolean => {
      const leased = this.#keys.get(find(key))
      if (leased === undefined || leased.older !== undefined || leased.newer !== undefined) return false
      return leased.lease.isOwn && !reused.has(leased.lease.id)
    }
    const lack = this.#limitRefusal(expiring.filter((put) => !freesLease(put)).length, maxLeases)
    // This tells a job whose details are refused that it may run from the reserve.
    return lack && this.#hasReserveFor('job', featureLevel)
      ? { ...lack, diagnosis: 'DATA_BUDGET_USED' }
      : lack
  }

  #limitRefusal(count: number, maxLeases: number): ErrorDetail | undefined {
    const free = maxLeases - (this.size - this.#reservedCount)
    if (count === 0 || count <= free) return undefined
    const available = free > 0 ? `only ${free}` : 'no'
    return refusal(
      'RESOURCE_EXHAUSTED',
      `too many leases: ${this.size} exist, and ${available} more can be granted`,
      'TOO_MANY_LEASES',
    )
  }

  /** Grants a lease with the first free id at or above `id`. */
  #grantFrom(id: bigint, ttlMs: number, index: number, isOwn: boolean, notes?: LeaseNotes): Lease {
    let free = id
    while (this.#leases.has(free)) free++
    const lease = new Lease(free, ttlMs, index, isOwn, notes)
    this.#add(lease)
    this.#markDirty(lease)
    return lease
  }

  #markDirty({ id, ttlMs, grantedBy, isOwn, renewedAtMs, owner, isReserved }: Lease): void {
    this.#dirty.set(id, { id, ttlMs, grantedBy, isOwn, renewedAtMs, owner, isReserved })
  }

  /** Sets the cluster time from which a lease's TTL counts. 0 clears it. */
  stamp(lease: Lease, renewedAtMs: number): void {
    if (lease.renewedAtMs === renewedAtMs) return
    lease.subtractFrom(this.#hash)
    lease.renewedAtMs = renewedAtMs
    lease.addTo(this.#hash)
    this.#markDirty(lease)
  }

  /** Takes over a lease from another cluster. If its id was granted again there, the keys stay attached. */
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
    if (this.isLong(lease)) this.longCount++
    if (lease.isReserved) this.#reservedCount++
    if (!lease.isOwn) this.#keyless.add(lease)
    this.listener?.granted(lease)
    if (!lease.isOwn) this.touched?.add(lease.id)
    lease.addTo(this.#hash)
  }

  /**
   * Called at the end of an entry. Removes up to `limit` leases that were granted with a key and have none left.
   * Returns whether there may be more.
   */
  removeEmptied(limit = Infinity): boolean {
    if (this.#emptied.length === 0) return false
    const emptied = this.#emptied.splice(-limit)
    for (const lease of emptied) if (lease.newest === undefined) this.remove(lease)
    return this.#emptied.length > 0
  }

  /** Removes a lease, unless it has already been removed. It must have no keys left. */
  remove(lease: Lease): void {
    if (this.#leases.get(lease.id) !== lease) return
    this.#leases.delete(lease.id)
    this.#ids.delete(lease.id)
    if (this.isLong(lease)) this.longCount--
    if (lease.isReserved) this.#reservedCount--
    this.#keyless.delete(lease)
    this.listener?.removed(lease)
    lease.subtractFrom(this.#hash)
    if (!lease.isOwn) this.touched?.add(lease.id)
    this.#dirty.set(lease.id, undefined)
  }

  /**
   * Selects the leases that an entry may expire, among those it lists. Skips leases that no longer exist, and those
   * granted after `index`, which the leader cannot have meant. If there are too many keys for one entry, the
   * remaining leases are left for a later one.
   */
  selectExpiring(ids: readonly bigint[], index: number): readonly Lease[] {
    const selected: Lease[] = []
    let size = 0
    for (const id of new Set(ids)) {
      const lease = this.#leases.get(id)
      if (lease === undefined || lease.grantedBy > index) continue
      size += lease.size
      if (selected.length > 0 && size > this.#limits.maxLeaseBytes) break
      selected.push(lease)
    }
    return selected
  }

  // ---- keys ----

  /**
   * Returns a refusal if the keys cannot be put with the requested leases, or undefined if they can.
   *
   * @param allowLarge false below feature level `EtcdRules`
   */
  refusalOf(
    puts: Iterable<LeasePut>,
    find: (key: Uint8Array) => number,
    allowLarge: boolean,
  ): ErrorDetail | undefined {
    const maxBytes = allowLarge ? this.#limits.maxLargeLeaseBytes : this.#limits.maxLeaseBytes
    const sizes = new Map<Lease, number>()
    for (const { key, lease: id = 0n } of puts) {
      if (id === 0n) continue
      const lease = this.#leases.get(id)
      if (lease === undefined) return unknownLease(id)
      if (this.#keys.get(find(key))?.lease === lease) continue
      const size = (sizes.get(lease) ?? lease.size) + KEY_OVERHEAD_BYTES + key.length
      if (size > maxBytes) return invalid(`lease ${id} has too many keys: split them across several leases`)
      sizes.set(lease, size)
    }
    return undefined
  }

  /** An upper bound on the number of a lease's keys. */
  maxKeysOf(id: bigint): number {
    return Math.floor((this.#leases.get(id)?.size ?? 0) / KEY_OVERHEAD_BYTES)
  }

  /** A key's lease, or 0n if it has none. */
  of(cell: number): bigint {
    // Most stores have no leases, and a range read calls this for every key.
    return this.#keys.size === 0 ? 0n : (this.#keys.get(cell)?.lease.id ?? 0n)
  }

  /** Attaches a key that has no lease yet. Returns false if the lease does not exist. */
  attach(cell: number, keyLength: number, id: bigint): boolean {
    const lease = this.#leases.get(id)
    if (lease === undefined) return false
    const key = { cell, lease, older: lease.newest, newer: undefined }
    if (lease.newest !== undefined) lease.newest.newer = key
    else this.#keyless.delete(lease)
    lease.newest = key
    lease.size += KEY_OVERHEAD_BYTES + keyLength
    this.#keys.set(cell, key)
    return true
  }

  /** Detaches a key from its lease. Returns the lease's id, or 0n if the key had none. */
  detach(cell: number, keyLength: number): bigint {
    const key = this.#keys.get(cell)
    if (key === undefined) return 0n
    const { lease, older, newer } = key
    if (older !== undefined) older.newer = newer
    if (newer !== undefined) newer.older = older
    else lease.newest = older
    lease.size -= KEY_OVERHEAD_BYTES + keyLength
    this.#keys.delete(cell)
    if (lease.isOwn && lease.newest === undefined) this.#emptied.push(lease)
    else if (lease.newest === undefined) this.#keyless.add(lease)
    return lease.id
  }

  /** The cells of a lease's keys, in no particular order. */
  cells({ newest }: Lease): number[] {
    const cells: number[] = []
    for (let key = newest; key !== undefined; key = key.older) cells.push(key.cell)
    return cells
  }

  /**
   * The leases granted or stamped since the last call, and the store keys of those that were removed. May be iterated
   * only once.
   */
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

/** A node in a lease's linked list of keys. */
export interface LeasedKey {
  readonly cell: number
  lease: Lease
  older: LeasedKey | undefined
  newer: LeasedKey | undefined
}

/** A lease. Its keys are deleted when it expires or is revoked. */
export class Lease implements HeldLease {
  readonly id: bigint
  readonly ttlMs: number
  /** The index of the entry that granted it, which distinguishes it from an earlier lease with the same id. */
  readonly grantedBy: number
  /** True if it was granted with a key, and is removed once it has no keys left. */
  readonly isOwn: boolean
  /** Affects no entry and is not hashed, because older releases did not store it. */
  readonly owner: LeaseOwner | undefined
  /** True if it came from the reserve of locks and jobs. */
  readonly isReserved: boolean
  /** The size of its keys, as counted against the limit. */
  size = 0
  /** The most recently attached key. */
  newest: LeasedKey | undefined = undefined
  renewedAtMs = 0
  endsAt = 0
  queuePosition = 0

  constructor(id: bigint, ttlMs: number, grantedBy: number, isOwn: boolean, notes?: LeaseNotes) {
    this.id = id
    this.ttlMs = ttlMs
    this.grantedBy = grantedBy
    this.isOwn = isOwn
    this.owner = notes?.owner
    this.isReserved = notes?.isReserved ?? false
  }

  /** Adds the lease to a hash. Its keys are covered by the hash of the keys. */
  addTo(hash: SetHash): void {
    hash.add(ElementKind.Lease, 0, leaseNumber(this.id), this.ttlMs, this.grantedBy, this.#flagsAndStamp)
  }

  /** Subtracts the lease from a hash. */
  subtractFrom(hash: SetHash): void {
    hash.subtract(ElementKind.Lease, 0, leaseNumber(this.id), this.ttlMs, this.grantedBy, this.#flagsAndStamp)
  }

  /** Packs three fields into one, because a hash element has only four numbers. */
  get #flagsAndStamp(): number {
    return Number(this.isOwn) + 2 * this.renewedAtMs + (this.isReserved ? 2 ** 52 : 0)
  }
}

/** Folds a lease id into the 53 bits that hashes accept. 0 means no lease. */
export function leaseNumber(id: bigint): number {
  return id === 0n ? 0 : Number(BigInt.asUintN(53, id ^ (id >> 53n)))
}

/** A lease's key in the store. */
export function leaseKey(id: bigint): Buffer {
  const key = Buffer.allocUnsafe(9)
  key[0] = Prefix.Lease
  key.writeBigUInt64BE(id, 1)
  return key
}

/**
 * Encodes a lease for the store. Its keys are recorded in the rows.
 *
 *     message Lease {
 *       uint64 ttl_ms = 1; uint64 granted_by = 2; bool is_own = 3; uint64 renewed_at_ms = 4; LeaseOwner owner = 5;
 *       bool is_reserved = 6;
 *       fixed32 checksum = 15;  // see seal() in layout.ts
 *     }
 */
export function encodeLease(lease: StoredLease): StateChange {
  const { id, ttlMs, grantedBy, isOwn, renewedAtMs, owner, isReserved = false } = lease
  const storeKey = leaseKey(id)
  const writer = new Writer(3 * bytesFieldSize(8))
  writer.uint(1, ttlMs)
  writer.uint(2, grantedBy)
  writer.optionalBool(3, isOwn)
  writer.optionalUint(4, renewedAtMs)
  if (owner !== undefined) writer.bytes(5, leaseOwner.encode(owner))
  writer.optionalBool(6, isReserved)
  return [storeKey, sealedRecord(storeKey, writer.finish())]
}

/** Decodes a lease. Throws DamagedDataError if the record is damaged or belongs under another key. */
export function decodeLease(storeKey: Uint8Array, record: Uint8Array): Lease {
  return readRecord(storeKey, record, (reader) => readLeaseRecord(storeKey, reader))
}

function readLeaseRecord(storeKey: Uint8Array, reader: Reader): Lease {
  let ttlMs = 0
  let grantedBy = 0
  let isOwn = false
  let renewedAtMs = 0
  let owner: LeaseOwner | undefined
  let isReserved = false
  for (let tag = reader.tag(); tag !== 0; tag = reader.tag()) {
    if (tag === 0x08) ttlMs = reader.uint()
    else if (tag === 0x10) grantedBy = reader.uint()
    else if (tag === 0x18) isOwn = reader.bool()
    else if (tag === 0x20) renewedAtMs = reader.uint()
    else if (tag === 0x2a) owner = leaseOwner.decode(reader.bytes())
    else if (tag === 0x30) isReserved = reader.bool()
    else reader.skip(tag)
  }
  if (ttlMs === 0 || storeKey.length !== 9) throw damaged(storeKey, 'it is not a valid lease')
  const lease = new Lease(Buffer.from(storeKey).readBigUInt64BE(1), ttlMs, grantedBy, isOwn, {
    owner,
    isReserved,
  })
  lease.renewedAtMs = renewedAtMs
  return lease
}
