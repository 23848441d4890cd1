import { GIB, KIB, MIB } from './setting-kinds.ts'

/** From this limit on, every size has its full default. */
export const AMPLE_MEMORY_BYTES = 4 * GIB

/**
 * The sizes of a node's caches, buffers and budgets for a memory limit, in bytes. Each is a fixed share of the limit, up to
 * a size beyond which more does not help. Together they take about a quarter; the rest is for Node.js and the index of keys.
 */
export function sizesFor(memoryBytes: number) {
  const share = (divisor: number, max: number): number =>
    Math.min(max, Math.floor(memoryBytes / divisor / KIB) * KIB)
  return {
    maxUnwrittenBytes: share(16, 256 * MIB),
    checkpointBytes: share(128, 8 * MIB),
    maxWaitingBytes: share(32, 64 * MIB),
    /** A count. Each waiting write has about a kilobyte of objects. */
    maxWaitingProposals: Math.min(65_536, Math.floor(memoryBytes / (32 * KIB))),
    logTailBytes: share(128, 8 * MIB),
    cacheBytes: share(64, 32 * MIB),
    responseBytes: share(16, 256 * MIB),
  }
}
