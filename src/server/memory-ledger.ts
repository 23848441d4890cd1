import { getHeapStatistics } from 'node:v8'
import type { Replica } from '../replica/replica.ts'
import type { NodeBacklog } from '../rpc/backlog.ts'
import { databaseMemoryBytes } from '../storage/level-database.ts'

/** The heap that a watch and a waiting request take, in bytes. `sizesFor` derives their limits from the same figures. */
const WATCH_BYTES = 3000
const REQUEST_BYTES = 1000

/** A part of a node's memory. */
export interface MemoryPart {
  readonly name: string
  readonly bytes: number
}

/**
 * Lists the memory that grows with what clients do. All parts are calculated but the last two, which are measured
 * for the whole process. `runtime` is whatever else V8 holds: code, connections, and uncollected garbage.
 */
export function memoryLedgerOf({ load, machine, watches }: Replica, backlog: NodeBacklog): MemoryPart[] {
  const { leaseBytes, liveBytes, totalBytes, unusedBytes } = machine.indexUsage
  const parts = {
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
  }
  const { external_memory: buffers, total_physical_size: heap } = getHeapStatistics()
  const runtime = Math.max(0, heap + buffers - Object.values(parts).reduce((sum, bytes) => sum + bytes))
  return Object.entries({ ...parts, databases: databaseMemoryBytes(), runtime }).map(([name, bytes]) => ({
    name,
    bytes: Math.round(bytes),
  }))
}
