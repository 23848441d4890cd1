import type { Rng } from '../engine/rng.ts'
import type { SimulatedNode } from '../node.ts'
import { cleans } from '../stored.ts'
import type { Undo, Fault, FaultTarget } from './fault.ts'

function target(world: FaultTarget, rng: Rng): SimulatedNode {
  return world.node(world.leaderOrAny(rng))
}

function crash(name: string, weight: number, power: boolean): Fault {
  return {
    name,
    weight,
    minNodes: 1,
    durationMs: 1500,
    apply(world, rng): Undo | undefined {
      const node = target(world, rng)
      return node.crash(power) ? () => node.start() : undefined
    },
  }
}

/** Crashes the process between two I/O steps, in whatever state that leaves it. */
const crashAtIo: Fault = {
  name: 'crash-at-io',
  weight: 4,
  minNodes: 1,
  durationMs: 1500,
  apply(world, rng): Undo {
    const node = target(world, rng)
    node.crashAtIo(1 + rng.below(12), rng.chance(0.5))
    return () => node.start()
  },
}

/** Crashes the process while a checkpoint is deleting state rows. */
const crashInCleaning: Fault = {
  name: 'crash-in-cleaning',
  weight: 4,
  minNodes: 1,
  durationMs: 6000,
  apply(world, rng): Undo {
    const node = target(world, rng)
    node.crashAtWrite((database, changes) => {
      const matches = cleans(database, changes)
      if (matches) node.startIn(rng.between(100, 1500))
      return matches
    }, rng.chance(0.5))
    return () => node.start()
  },
}

/** Crashes several nodes simultaneously, often all of them. */
const blackout: Fault = {
  name: 'crash-all',
  weight: 2,
  minNodes: 3,
  durationMs: 800,
  apply(world, rng): Undo {
    const power = rng.chance(0.7)
    const all = rng.chance(0.6)
    const nodes = world.nodes.filter((node) => (all || rng.chance(0.6)) && node.crash(power))
    return () => {
      for (const node of rng.shuffled(nodes)) node.startIn(rng.between(0, 600))
    }
  },
}

/** A graceful shutdown, as with SIGTERM, followed by a restart. */
const restart: Fault = {
  name: 'restart',
  weight: 2,
  minNodes: 1,
  durationMs: 800,
  apply(world, rng): Undo {
    const node = target(world, rng)
    node.stop()
    return () => node.start()
  },
}

/** Restarts one node after another, as an upgrade or a rollback does, but without waiting until each is back. */
export const ROLLING_RESTART: Fault = {
  name: 'rolling-restart',
  weight: 1,
  minNodes: 1,
  durationMs: 15_000,
  apply(world, rng): Undo {
    let isOver = false
    let at = 0
    for (const node of rng.shuffled(world.nodes)) {
      world.events.after(at, () => {
        if (isOver) return
        if (rng.chance(0.5)) node.stop()
        else if (node.crash(false)) node.start()
      })
      at += rng.between(500, 3000)
    }
    return () => void (isOver = true)
  },
}

/** Transfers leadership, up to several times in a row. */
const transfer: Fault = {
  name: 'transfer',
  weight: 4,
  minNodes: 3,
  durationMs: 0,
  apply(world, rng) {
    for (let remaining = rng.below(4), at = 0; remaining >= 0; remaining--, at += rng.between(0, 400)) {
      const to = rng.chance(0.5) ? world.anyNode(rng) : undefined
      world.events.after(at, () => world.node(world.leaderOrAny(rng)).transferLeadership(to))
    }
    return undefined
  },
}

/** Pauses a node for seconds, after which it resumes with stale state. */
const pause: Fault = {
  name: 'pause',
  weight: 4,
  minNodes: 1,
  durationMs: 2500,
  apply(world, rng): Undo | undefined {
    const node = target(world, rng)
    return node.pause() ? () => node.resume() : undefined
  },
}

function clock(name: string, weight: number, rate: (rng: Rng) => number): Fault {
  return {
    name,
    weight,
    minNodes: 1,
    durationMs: 5000,
    apply(world, rng): Undo {
      const node = target(world, rng)
      node.setClockRate(rate(rng))
      return () => node.setClockRate(1)
    },
  }
}

const clockJump: Fault = {
  name: 'clock-jump',
  weight: 2,
  minNodes: 1,
  durationMs: 0,
  apply(world, rng) {
    target(world, rng).jumpClock(rng.heavyTailed(300, 0.8, 60_000))
    return undefined
  },
}

export const NODE_FAULTS: readonly Fault[] = [
  crash('crash', 4, false),
  crash('power-loss', 4, true),
  crashAtIo,
  crashInCleaning,
  blackout,
  restart,
  transfer,
  pause,
  clock('clock-fast', 1, (rng) => rng.between(1.05, 4)),
  clock('clock-slow', 1, (rng) => rng.between(0.2, 0.95)),
  clockJump,
]
