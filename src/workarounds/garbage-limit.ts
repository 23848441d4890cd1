import { getHeapStatistics } from 'node:v8'
import { runInNewContext } from 'node:vm'
import type { DurationHistogram } from '../common/clock.ts'
import { MIB } from '../common/units.ts'

/** A larger node has more room for garbage, and collecting its heap in one pause could cause an election. */
const MAX_LIMIT_BYTES = 1024 * MIB

/** A forced collection pauses the node, so there is none while V8 holds less than this share of the memory limit. */
const SAFE_SHARE = 1 / 2

/** Nor is there one until buffers have grown by this share, because they may all be in use. */
const GROWTH_SHARE = 1 / 8

/** The memory that V8 manages. */
export interface Heap {
  /** In bytes, including garbage. */
  sizes(): { readonly objects: number; readonly buffers: number }
  collect(): void
}

/**
 * Returns a function for a small, busy node to call, which collects garbage if buffers threaten the memory limit.
 *
 * V8 does not know that limit. If other processes keep its threads from running, a full collection marks for long, and
 * the garbage of large values piles up meanwhile.
 *
 * @param pauses receives the duration of each collection
 */
export function garbageLimit(
  limitBytes: number,
  heap: Heap,
  pauses: DurationHistogram,
): (() => void) | undefined {
  if (limitBytes > MAX_LIMIT_BYTES) return undefined
  let fewestBuffers = Infinity
  return () => {
    const { objects, buffers } = heap.sizes()
    fewestBuffers = Math.min(fewestBuffers, buffers)
    if (objects + buffers < SAFE_SHARE * limitBytes) return
    if (buffers - fewestBuffers < GROWTH_SHARE * limitBytes) return
    const startedAt = performance.now()
    heap.collect()
    pauses.add(performance.now() - startedAt)
    fewestBuffers = heap.sizes().buffers
  }
}

/** The heap of this process. */
export function processHeap(setV8Flag: (flag: string) => void): Heap {
  let gc: ((options?: { type: 'minor' }) => void) | undefined
  return {
    sizes() {
      const { total_physical_size: objects, external_memory: buffers } = getHeapStatistics()
      return { objects, buffers }
    },
    collect() {
      if (gc === undefined) setV8Flag('--expose-gc')
      gc ??= runInNewContext('gc') as NonNullable<typeof gc>
      gc()
      // Another thread is left to free the buffers, but the next collection finishes its work.
      gc({ type: 'minor' })
    },
  }
}
