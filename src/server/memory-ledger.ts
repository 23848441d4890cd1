import { getHeapStatistics } from 'node:v8'
import type { Replica } from '../replica/replica.ts'
import type { NodeBacklog } from '../rpc/backlog.ts'
import { databaseMemoryBytes } from '../storage/level-database.ts'
import type { BufferName, BUFFERS } from '../config/memory-buffers.ts'
import type { Router } from '../requests/router.ts'
import type { ResponseBudget } from '../rpc/response-budget.ts'

/** The heap that a watch and a waiting request take, in bytes. `sizesFor` derives their limits from the same figures. */
const WATCH_BYTES = 3000
const REQUEST_BYTES = 1000

/** A part of a node's memory. */
export interface MemoryPart {
  readonly name: string
  readonly bytes: number
}

export interface MemoryHolders {
  readonly replica: Replica
  readonly router: Router
  readonly backlog: NodeBacklog
  readonly budget: ResponseBudget
  readonly transport: { readonly unsentBytes: number }
  readonly jsonBodies: { readonly waitingBytes: number }
  readonly archive: { readonly journalBytes: number }
}

/** A buffer without a reading does not compile, nor does a reading without a row in `BUFFERS`. */
type CalculatedPart =
  | Exclude<(typeof BUFFERS)[BufferName]['part'], 'databases' | 'runtime'>
  | 'keys'
  | 'leases'
  | 'history'
  | 'unused index'
  | 'watches'

/**
 * Lists the memory that grows with what clients do. All parts are calculated but the last two, which are measured
 * for the whole process. `runtime` is whatever else V8 holds: code, connections, and uncollected garbage.
 */
export function memoryLedgerOf(holders: MemoryHolders): MemoryPart[] {
  const { archive, backlog, budget, jsonBodies, replica, router, transport } = holders
  const { core, heldWrites, load, machine, watches } = replica
  const { forwardedBytes, heldBytes, unsentBytes } = router.memoryUse
  const { leaseBytes, liveBytes, totalBytes, unusedBytes } = machine.indexUsage
  const parts: Record<CalculatedPart, number> = {
    keys: liveBytes - leaseBytes,
    leases: leaseBytes,
    history: totalBytes - liveBytes,
    'unused index': unusedBytes,
    'kept responses': machine.responseBytes,
    watches: watches.size * WATCH_BYTES,
    'waiting requests': load.requests * REQUEST_BYTES + load.bytes,
    'unwritten changes': machine.unwrittenMemoryBytes,
    'unread responses': backlog.bytes,
    cache: machine.cacheUsage.bytes,
    'spare rows': machine.spareRowBytes,
    'held requests': heldBytes,
    'forwarded writes': forwardedBytes,
    'fast writes': heldWrites.held().reduce((sum, { length }) => sum + length, 0),
    'unsent to peers': unsentBytes + transport.unsentBytes,
    'log tail': core.tailBytes,
    'large reads': budget.bytes,
    'watch events': watches.eventBytes,
    'json responses': jsonBodies.waitingBytes,
    'archive journal': archive.journalBytes,
  }
  const { external_memory: buffers, total_physical_size: heap } = getHeapStatistics()
  const runtime = Math.max(0, heap + buffers - Object.values(parts).reduce((sum, bytes) => sum + bytes))
  return Object.entries({ ...parts, databases: databaseMemoryBytes(), runtime }).map(([name, bytes]) => ({
    name,
    bytes: Math.round(bytes),
  }))
}
