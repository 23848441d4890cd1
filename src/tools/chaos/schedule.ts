import { Rng } from './rng.ts'
import type { Action, Step } from './steps.ts'
import type { FaultKind } from './target.ts'

export interface ScheduleOptions {
  readonly seed: number
  /** The node IDs. */
  readonly nodes: readonly string[]
  readonly kinds: readonly FaultKind[]
  /** The approximate duration in milliseconds. */
  readonly durationMs: number
}

/** The steps that inject a fault, and those that remove it. */
interface Fault {
  readonly begin: readonly Action[]
  readonly end: readonly Action[]
}

/** Minimum and maximum duration of a fault, and of the quiet period before the next one. */
const FAULT_MS = [800, 5000] as const
const QUIET_MS = [500, 3000] as const
/** The percentage of faults that overlap with a second one. */
const OVERLAP_PERCENT = 35

/**
 * Generates a random schedule of faults. Every fault is removed after a while, and some overlap. The same seed
 * produces the same steps. Only steps that target `leader` depend on the cluster's state.
 */
export function randomSchedule({ seed, nodes, kinds, durationMs }: ScheduleOptions): Step[] {
  const rng = new Rng(seed)
  const steps: Step[] = []
  let elapsedMs = 0
  const wait = ([min, max]: readonly [number, number]) => {
    const waitMs = rng.between(min, max)
    elapsedMs += waitMs
    steps.push({ waitMs })
  }
  wait(QUIET_MS)
  for (let number = 1; elapsedMs < durationMs; number++) {
    const first = randomFault(rng, nodes, kinds, `a${number}`)
    steps.push(...first.begin)
    wait(FAULT_MS)
    if (rng.below(100) < OVERLAP_PERCENT) {
      const second = randomFault(rng, nodes, kinds, `b${number}`)
      steps.push(...second.begin)
      wait(FAULT_MS)
      steps.push(...second.end)
    }
    steps.push(...first.end)
    wait(QUIET_MS)
  }
  return steps
}

function randomFault(rng: Rng, nodes: readonly string[], kinds: readonly FaultKind[], name: string): Fault {
  const kind = rng.pick(kinds)
  const node = rng.pick(['leader', ...nodes])
  switch (kind) {
    case 'kill':
    case 'stop':
      return randomShutdown(rng, nodes, kind, node, name)
    case 'pause': {
      const end: Action = { do: 'resume', node: name }
      return { begin: [{ do: 'pause', node, as: name }], end: [end] }
    }
    case 'cut':
      return { begin: [randomCut(rng, nodes, node)], end: [{ do: 'heal' }] }
    case 'slow': {
      const [delayMs, lossRate] = [rng.between(5, 150), rng.below(20) / 100]
      const bandwidth = rng.below(2) === 0 ? {} : { mbitPerSecond: rng.between(2, 50) }
      return { begin: [{ do: 'slow', node, delayMs, lossRate, ...bandwidth }], end: [{ do: 'heal' }] }
    }
    case 'disk':
      return {
        begin: [{ do: 'fillDisk', node, as: name }],
        end: [{ do: 'heal' }, { do: 'start', node: name }],
      }
  }
}

/** Kills or stops one node, several, all of them, or one node several times in a row. */
function randomShutdown(
  rng: Rng,
  nodes: readonly string[],
  kind: 'kill' | 'stop',
  node: string,
  name: string,
): Fault {
  const roll = rng.below(10)
  if (roll < 6) return { begin: [{ do: kind, node, as: name }], end: [{ do: 'start', node: name }] }
  if (roll < 8) {
    const several = rng.shuffled(nodes).slice(0, rng.between(1, nodes.length))
    return {
      begin: several.map((each) => ({ do: kind, node: each })),
      end: rng.shuffled(several).map((each) => ({ do: 'start', node: each })),
    }
  }
  if (roll < 9) return { begin: [{ do: kind, node: 'all' }], end: [{ do: 'start', node: 'all' }] }
  // Take the node down again at an arbitrary point during its startup.
  const restartCycle = [
    { do: 'start', node: name },
    { do: kind, node: name },
  ] as const
  return {
    begin: [{ do: kind, node, as: name }, ...restartCycle, ...restartCycle],
    end: [{ do: 'start', node: name }],
  }
}

function randomCut(rng: Rng, nodes: readonly string[], node: string): Action {
  const roll = rng.below(10)
  if (roll < 4) return { do: 'isolate', node }
  if (roll < 7) return { do: 'isolate', node, direction: rng.pick(['in', 'out'] as const) }
  const [from = '', to = ''] = rng.shuffled(nodes)
  if (roll < 8 && nodes.length > 1) return { do: 'cut', from, to }
  return { do: 'split', nodes: rng.shuffled(nodes).slice(0, Math.ceil(nodes.length / 2)) }
}
