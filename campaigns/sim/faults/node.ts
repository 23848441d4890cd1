import type { Dice } from '../engine/dice.ts'
import type { SimulatedNode } from '../node.ts'
import { cleans } from '../stored.ts'
import type { Ending, Fault, FaultTarget } from './fault.ts'

function target(world: FaultTarget, dice: Dice): SimulatedNode {
  return world.node(world.leaderOrAny(dice))
}

function crash(name: string, weight: number, power: boolean): Fault {
  return {
    name,
    weight,
    leastNodes: 1,
    lastsMs: 1500,
    apply(world, dice): Ending | undefined {
      const node = target(world, dice)
      return node.crash(power) ? () => node.start() : undefined
    },
  }
}

/** Crashes the process between two I/O steps, in whatever state that leaves it. */
const crashAtIo: Fault = {
  name: 'crash-at-io',
  weight: 4,
  leastNodes: 1,
  lastsMs: 1500,
  apply(world, dice): Ending {
    const node = target(world, dice)
    node.crashAtIo(1 + dice.below(12), dice.chance(0.5))
    return () => node.start()
  },
}

/** Crashes the process while a checkpoint is deleting state rows. */
const crashInCleaning: Fault = {
  name: 'crash-in-cleaning',
  weight: 4,
  leastNodes: 1,
  lastsMs: 6000,
  apply(world, dice): Ending {
    const node = target(world, dice)
    node.crashAtWrite((database, changes) => {
      const isMeant = cleans(database, changes)
      if (isMeant) node.startIn(dice.between(100, 1500))
      return isMeant
    }, dice.chance(0.5))
    return () => node.start()
  },
}

/** Crashes several nodes simultaneously, often all of them. */
const blackout: Fault = {
  name: 'crash-all',
  weight: 2,
  leastNodes: 3,
  lastsMs: 800,
  apply(world, dice): Ending {
    const power = dice.chance(0.7)
    const all = dice.chance(0.6)
    const nodes = world.nodes.filter((node) => (all || dice.chance(0.6)) && node.crash(power))
    return () => {
      for (const node of dice.shuffled(nodes)) node.startIn(dice.between(0, 600))
    }
  },
}

/** A graceful shutdown, as with SIGTERM, followed by a restart. */
const restart: Fault = {
  name: 'restart',
  weight: 2,
  leastNodes: 1,
  lastsMs: 800,
  apply(world, dice): Ending {
    const node = target(world, dice)
    node.stop()
    return () => node.start()
  },
}

/** Transfers leadership, up to several times in a row. */
const transfer: Fault = {
  name: 'transfer',
  weight: 4,
  leastNodes: 3,
  lastsMs: 0,
  apply(world, dice) {
    for (let again = dice.below(4), at = 0; again >= 0; again--, at += dice.between(0, 400)) {
      const to = dice.chance(0.5) ? world.anyNode(dice) : undefined
      world.events.after(at, () => world.node(world.leaderOrAny(dice)).transferLeadership(to))
    }
    return undefined
  },
}

/** Pauses a node for seconds, after which it resumes with stale state. */
const pause: Fault = {
  name: 'pause',
  weight: 4,
  leastNodes: 1,
  lastsMs: 2500,
  apply(world, dice): Ending | undefined {
    const node = target(world, dice)
    return node.pause() ? () => node.resume() : undefined
  },
}

function clock(name: string, weight: number, rate: (dice: Dice) => number): Fault {
  return {
    name,
    weight,
    leastNodes: 1,
    lastsMs: 5000,
    apply(world, dice): Ending {
      const node = target(world, dice)
      node.setClockRate(rate(dice))
      return () => node.setClockRate(1)
    },
  }
}

const clockJump: Fault = {
  name: 'clock-jump',
  weight: 2,
  leastNodes: 1,
  lastsMs: 0,
  apply(world, dice) {
    target(world, dice).jumpClock(dice.heavyTailed(300, 0.8, 60_000))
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
  clock('clock-fast', 1, (dice) => dice.between(1.05, 4)),
  clock('clock-slow', 1, (dice) => dice.between(0.2, 0.95)),
  clockJump,
]
