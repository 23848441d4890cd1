import { GIB, KIB, MIB } from '../common/units.ts'
import { bufferBytes, type BufferName, BUFFERS } from './memory-buffers.ts'

/** The defaults of the settings that depend on the memory limit, in bytes. */
export function sizesFor(memoryBytes: number) {
  const sizeOf = (name: BufferName): number => bufferBytes(name, { memory: memoryBytes })
  return {
    maxUnwrittenBytes: sizeOf('unwrittenChanges'),
    checkpointBytes: sizeOf('checkpoint'),
    /** A count. Each pending write uses about a kilobyte of objects. */
    maxWaitingProposals: Math.min(65_536, Math.floor(memoryBytes / (32 * KIB))),
    /** A count. Each watch uses two to four kilobytes of objects. */
    maxWatches: Math.min(1_000_000, Math.floor(memoryBytes / (16 * KIB))),
    logTailBytes: sizeOf('logTail'),
    cacheBytes: sizeOf('cache'),
    maxConnections: Math.min(10_000, Math.floor(memoryBytes / (128 * KIB))),
    responseBytes: sizeOf('largeReads'),
  }
}

/** The maximum size of a LevelDB buffer. Each database has its own cap, which is higher during a conversion. */
export function maxBufferBytesFor(memoryBytes: number): number {
  return Math.floor(memoryBytes / BUFFERS.databaseBuffer.divisor)
}

/**
 * The number of LevelDB tables to keep open; reopening one makes a read several times slower. LevelDB maps the first
 * 1,000. Each further one holds about 40 KB of index in memory, which only a node with more than 1 GiB can spare.
 */
export function maxOpenTablesFor(memoryBytes: number): number {
  return Math.min(50_000, 1000 + Math.max(0, Math.floor((memoryBytes - GIB) / (512 * KIB))))
}

/** The memory that a node with no keys needs under load, with the smallest buffers. */
const BASE_BYTES = 160 * MIB

/** The same, with the largest buffers. */
const MAX_BASE_BYTES = 1.5 * GIB

/**
 * Derives the index budgets from a memory limit, in bytes. With an infinite limit, `totalBytes` and `liveBytes`
 * are Infinity.
 */
export function indexBudgetsFor(memoryBytes: number) {
  // The index retains about a fifth more than is counted for it.
  const totalBytes = Math.max(16 * MIB, (memoryBytes - BASE_BYTES) / 2, (memoryBytes - MAX_BASE_BYTES) * 0.75)
  const historyBytes = Math.min(64 * MIB, Math.floor(totalBytes / 8))
  return {
    /** For keys, leases and history together. */
    totalBytes,
    /**
     * For keys and leases. History may use twice its budget while an archive or scan needs it, and is freed with a
     * delay.
     */
    liveBytes: totalBytes - 3 * historyBytes,
    /** For locks, elections and jobs, once data has used up `liveBytes`. It comes out of the room for history. */
    reserveBytes: Math.floor(historyBytes / 2),
    /** The default for history. */
    historyBytes,
  }
}

/**
 * The part of the index's budget that the value cache may borrow, in bytes. It leaves the index room to double, because
 * the cache gives memory back gradually.
 */
export function lendableBytes(memoryBytes: number, indexBytes: number): number {
  return Math.max(0, indexBudgetsFor(memoryBytes).totalBytes / 2 - 2 * indexBytes - 24 * MIB)
}
