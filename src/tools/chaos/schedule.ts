import { Dice } from './dice.ts'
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
const CALM_MS = [500, 3000] as const
/** The percentage of faults that overlap with a second one. */
const ON_TOP_PERCENT = 35

/**
 * Generates a random schedule of faults. Every fault is removed after a while, and some overlap. The same seed
 * produces the same steps. Only steps that target `leader` depend on the cluster's state.
 */
export function randomSchedule({ seed, nodes, kinds, durationMs }: ScheduleOptions): Step[] {
  const dice = new Dice(seed)
  const steps: Step[] = []
  let passed = 0
  const wait = ([lowest, highest]: readonly [number, number]) => {
    const waitMs = dice.between(lowest, highest)
    passed += waitMs
    steps.push({ waitMs })
  }
  wait(CALM_MS)
  for (let number = 1; passed < durationMs; number++) {
    const first = drawFault(dice, nodes, kinds, `a${number}`)
    steps.push(...first.begin)
    wait(FAULT_MS)
    if (dice.below(100) < ON_TOP_PERCENT) {
      const second = drawFault(dice, nodes, kinds, `b${number}`)
      steps.push(...second.begin)
      wait(FAULT_MS)
      steps.push(...second.end)
    }
    steps.push(...first.end)
    wait(CALM_MS)
  }
  return steps
}

function drawFault(dice: Dice, nodes: readonly string[], kinds: readonly FaultKind[], name: string): Fault {
  const kind = dice.pick(kinds)
  const node = dice.pick(['leader', ...nodes])
  switch (kind) {
    case 'kill':
    case 'stop':
      return drawEnds(dice, nodes, kind, node, name)
    case 'pause': {
      const end: Action = { do: 'resume', node: name }
      return { begin: [{ do: 'pause', node, as: name }], end: [end] }
    }
    case 'cut':
      return { begin: [drawCut(dice, nodes, node)], end: [{ do: 'heal' }] }
    case 'slow': {
      const [delayMs, lossRate] = [dice.between(5, 150), dice.below(20) / 100]
      const width = dice.below(2) === 0 ? {} : { mbitPerSecond: dice.between(2, 50) }
      return { begin: [{ do: 'slow', node, delayMs, lossRate, ...width }], end: [{ do: 'heal' }] }
    }
    case 'disk':
      return {
        begin: [{ do: 'fillDisk', node, as: name }],
        end: [{ do: 'heal' }, { do: 'start', node: name }],
      }
  }
}

/** Kills or stops one node, several, all of them, or one node several times in a row. */
function drawEnds(
  dice: Dice,
  nodes: readonly string[],
  kind: 'kill' | 'stop',
  node: string,
  name: string,
): Fault {
  const what = dice.below(10)
  if (what < 6) return { begin: [{ do: kind, node, as: name }], end: [{ do: 'start', node: name }] }
  if (what < 8) {
    const several = dice.shuffled(nodes).slice(0, dice.between(1, nodes.length))
    return {
      begin: several.map((each) => ({ do: kind, node: each })),
      end: dice.shuffled(several).map((each) => ({ do: 'start', node: each })),
    }
  }
  if (what < 9) return { begin: [{ do: kind, node: 'all' }], end: [{ do: 'start', node: 'all' }] }
  // Take the node down again at an arbitrary point during its startup.
  const again = [
    { do: 'start', node: name },
    { do: kind, node: name },
  ] as const
  return { begin: [{ do: kind, node, as: name }, ...again, ...again], end: [{ do: 'start', node: name }] }
}

function drawCut(dice: Dice, nodes: readonly string[], node: string): Action {
  const what = dice.below(10)
  if (what < 4) return { do: 'isolate', node }
  if (what < 7) return { do: 'isolate', node, direction: dice.pick(['in', 'out'] as const) }
  const [from = '', to = ''] = dice.shuffled(nodes)
  if (what < 8 && nodes.length > 1) return { do: 'cut', from, to }
  return { do: 'split', nodes: dice.shuffled(nodes).slice(0, Math.ceil(nodes.length / 2)) }
}
