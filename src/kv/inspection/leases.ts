import type {
  Contender,
  LeaseListRequest,
  LeaseListResponse,
  LeaseSummary,
  LocksRequest,
  LocksResponse,
  LockStatus,
} from '../../wire/admin/locks.ts'
import { isTokenLease } from '../../wire/access/token.ts'
import type { KeyRangeSet } from '../access/key-ranges.ts'
import type { KeySpace } from '../key-space.ts'
import type { Lease, Leases } from '../leases.ts'
import type { LongWork } from '../long-work.ts'
import { Ranking } from './ranking.ts'
import { shortName } from './usage.ts'

/** The number of leases and keys to visit per step. */
const WORK_PER_STEP = 512

/** The number of values to read per step. They may have to come from disk. */
const VALUES_PER_STEP = 16

/** The number of bytes of a candidate's value, and the number of a lease's keys, that a list shows. */
const VALUE_BYTES = 128
const LISTED_KEYS = 3

/** A list of locks ends after about this many bytes. Each holder or waiter counts as the most that it can take. */
const RESPONSE_BYTES = 2 * 1024 * 1024
const CONTENDER_BYTES = 1024

const SLASH = 0x2f

/** The length of the longest lease id, in decimal. */
const MAX_ID_LENGTH = 19

export interface LeaseSource {
  readonly keys: KeySpace
  readonly leases: Leases
  /** Undefined if the caller may read everything. */
  readonly permitted: KeyRangeSet | undefined
}

interface QueueEntry {
  readonly cell: number
  readonly lease: Lease
  readonly token: number
}

interface Queue {
  /** In latin1, which sorts like the bytes. */
  readonly name: string
  readonly first: Ranking<QueueEntry>
  size: number
}

/**
 * Finds locks and elections through the leases, without visiting keys that have none. `leftMs` is 0, because the state
 * machine does not know it.
 */
export function* scanLocks(source: LeaseSource, request: LocksRequest): LongWork<LocksResponse> {
  const { keys } = source
  const prefix = Buffer.from(request.prefix).toString('latin1')
  const after = Buffer.from(request.after).toString('latin1')
  const listed = new Ranking<Queue>(request.limit, (a, b) => a.name < b.name)
  const queues = new Map<string, Queue>()
  let more = false
  const addKey = (lease: Lease, cell: number): void => {
    const name = queueNameOf(keys.key(cell), lease.id)
    if (name === undefined || name <= after || !name.startsWith(prefix)) return
    let queue = queues.get(name)
    if (queue === undefined) {
      queue = { name, first: new Ranking(request.waiters + 1, (a, b) => a.token < b.token), size: 0 }
      queues.set(name, queue)
      // The cutoff only moves down, so a queue that is dropped never comes back with some of its waiters missing.
      const dropped = listed.add(queue)
      if (dropped !== undefined) queues.delete(dropped.name)
      more ||= dropped !== undefined
    }
    queue.size++
    queue.first.add({ cell, lease, token: keys.metadata(cell).createRevision })
  }
  // The lease of an expiring key is granted with the key, which therefore cannot be named after it.
  yield* visitLeases(source, (lease) => !lease.isOwn, addKey)

  const locks: LockStatus[] = []
  let bytes = 0
  let values = 0
  for (const { name, first, size } of listed.items) {
    if (bytes > RESPONSE_BYTES) return { locks, more: true }
    const queue: Contender[] = []
    for (const entry of first.items) {
      if (++values % VALUES_PER_STEP === 0) yield
      if (isAttached(source, entry.lease, entry.cell)) queue.push(contenderOf(keys, entry))
    }
    if (queue.length === 0) continue
    const departed = first.items.length - queue.length
    locks.push({ name: Buffer.from(name, 'latin1'), queue, waiters: size - departed - 1 })
    bytes += name.length + queue.length * CONTENDER_BYTES
  }
  return { locks, more }
}

function contenderOf(keys: KeySpace, { cell, lease, token }: QueueEntry): Contender {
  const value = keys.value(cell)
  const { id, ttlMs, owner } = lease
  const start = Buffer.from(value.subarray(0, VALUE_BYTES))
  return { lease: id, ttlMs, leftMs: 0, token, value: start, valueBytes: value.length, owner }
}

/** The name of the queue, if the key is named after its lease: in hexadecimal or, as npm's etcd3 does, in decimal. */
function queueNameOf(key: Buffer, lease: bigint): string | undefined {
  const slash = key.lastIndexOf(SLASH)
  if (slash < 0 || key.length - slash - 1 > MAX_ID_LENGTH) return undefined
  const suffix = key.toString('latin1', slash + 1)
  return suffix === lease.toString(16) || suffix === `${lease}` ? key.toString('latin1', 0, slash) : undefined
}

/** Lists leases. `leftMs` is 0, as in `scanLocks`. */
export function* scanLeases(source: LeaseSource, request: LeaseListRequest): LongWork<LeaseListResponse> {
  const listed = new Ranking<LeaseSummary>(request.limit, (a, b) => a.id < b.id)
  const result = { more: false, granted: 0, expiringKeys: 0 }
  const isWanted = ({ id, isOwn }: Lease): boolean => id > request.after && (request.expiringKeys || !isOwn)
  const fits = ({ id }: Lease): boolean => listed.cutoff === undefined || id < listed.cutoff.id
  let keyCount = 0
  let keys: Uint8Array[] = []
  const addKey = (lease: Lease, cell: number): void => {
    if (++keyCount <= LISTED_KEYS && isWanted(lease) && fits(lease))
      keys.push(shortName(source.keys.key(cell)).name)
  }
  const addLease = (lease: Lease): void => {
    const { id, ttlMs, isOwn, owner } = lease
    if (keyCount === 0 && source.permitted !== undefined) return
    result[isOwn ? 'expiringKeys' : 'granted']++
    if (isWanted(lease)) {
      const dropped = listed.add({ id, ttlMs, leftMs: 0, keyCount, keys, isExpiringKey: isOwn, owner })
      result.more ||= dropped !== undefined
    }
    keyCount = 0
    keys = []
  }
  yield* visitLeases(source, ({ id }) => !isTokenLease(id), addKey, addLease)
  const leases: LeaseSummary[] = []
  let bytes = 0
  for (const lease of listed.items) {
    if (bytes > RESPONSE_BYTES) return { ...result, leases, more: true }
    leases.push(lease)
    bytes += lease.keys.reduce((sum, { length }) => sum + length, CONTENDER_BYTES)
  }
  return { ...result, leases }
}

/** Visits the readable keys of each selected lease, and then the lease. Entries may be applied between steps. */
function* visitLeases(
  source: LeaseSource,
  isSelected: (lease: Lease) => boolean,
  onKey: (lease: Lease, cell: number) => void,
  onLease?: (lease: Lease) => void,
): LongWork<void> {
  const { keys, leases, permitted } = source
  // The iterator also yields leases that are granted later, which could keep it going forever.
  let remaining = leases.size
  let work = 0
  for (const lease of leases.all()) {
    if (remaining-- === 0) return
    if (isSelected(lease)) {
      // A key that is detached between steps still links to the older ones.
      for (let link = lease.newest; link !== undefined; link = link.older) {
        const { cell } = link
        const isVisible =
          isAttached(source, lease, cell) && permitted?.includes((key) => keys.compare(cell, key)) !== false
        if (isVisible) onKey(lease, cell)
        if (++work % WORK_PER_STEP === 0) yield
      }
      onLease?.(lease)
    }
    if (++work % WORK_PER_STEP === 0) yield
  }
}

function isAttached({ leases }: LeaseSource, { id }: Lease, cell: number): boolean {
  return leases.of(cell) === id
}
