import type { Undo, Fault } from './fault.ts'
import { LOST_SEGMENTS } from './lost-segments.ts'

function failing(name: string, failNext: 'write' | 'sync'): Fault {
  return {
    name,
    weight: 2,
    minNodes: 1,
    durationMs: 0,
    apply(world, rng) {
      world.node(world.leaderOrAny(rng)).disk.behavior.failNext = failNext
      return undefined
    },
  }
}

const slow: Fault = {
  name: 'slow-disk',
  weight: 3,
  minNodes: 1,
  durationMs: 3000,
  apply(world, rng): Undo {
    const { behavior } = world.node(world.leaderOrAny(rng)).disk
    const slowness = rng.heavyTailed(5, 0.7, 500)
    behavior.slowness *= slowness
    return () => {
      behavior.slowness /= slowness
    }
  },
}

/** The disk is full until the fault ends. The node stops and cannot restart until then. */
const full: Fault = {
  name: 'full-disk',
  weight: 2,
  minNodes: 1,
  durationMs: 2000,
  apply(world, rng): Undo {
    const { behavior } = world.node(world.leaderOrAny(rng)).disk
    behavior.full = true
    return () => {
      behavior.full = false
    }
  },
}

export const DISK_FAULTS: readonly Fault[] = [
  failing('write-error', 'write'),
  failing('sync-error', 'sync'),
  slow,
  full,
  LOST_SEGMENTS,
]
