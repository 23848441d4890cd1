import { readFileSync } from 'node:fs'
import type { NodeProcess } from '../../bench/clusters/node.ts'
import { threadTimesOf } from '../../bench/processes.ts'
import type { Cost, Growth } from './growth.ts'

/** In milliseconds. Idle nodes exchange heartbeats, and the start of a process varies. */
const NODE_SLACK_MS = 30
const PROCESS_SLACK_MS = 200

/** The kernel counts the CPU time of ended processes in ticks of this many milliseconds. */
const TICK_MS = 10

/** Collects the CPU times of one age. The time on the clock would depend on what else the machine does. */
export class Meter {
  readonly costs: Cost[] = []
  readonly #nodes: readonly NodeProcess[]

  constructor(nodes: readonly NodeProcess[]) {
    this.#nodes = nodes
  }

  /** What the main threads of the nodes spend on some work. Those that start meanwhile count from their start. */
  async nodes(name: string, growth: Growth, work: () => Promise<unknown>, attempts = 1): Promise<void> {
    let value = Infinity
    for (let i = 0; i < attempts; i++) {
      const before = this.#mainThreadMs()
      await work()
      let sum = 0
      for (const [pid, ms] of this.#mainThreadMs()) sum += ms - (before.get(pid) ?? 0)
      value = Math.min(value, sum)
    }
    this.costs.push({ name, growth, value, slack: attempts === 1 ? PROCESS_SLACK_MS : NODE_SLACK_MS })
  }

  /** What the nodes spend on a command, and what the command itself does. It runs twice, and the lower costs count. */
  async command(name: string, growth: Growth, run: () => Promise<unknown>): Promise<void> {
    let value = Infinity
    const timedRun = async (): Promise<void> => {
      const before = endedChildrenMs()
      await run()
      value = Math.min(value, endedChildrenMs() - before)
    }
    await this.nodes(name, growth, timedRun, 2)
    this.costs.push({ name: `${name}, in the command`, growth, value, slack: PROCESS_SLACK_MS })
  }

  #mainThreadMs(): Map<number, number> {
    const running = this.#nodes.filter(({ isRunning }) => isRunning)
    return new Map(running.map(({ pid }) => [pid, threadTimesOf(pid).mainUs / 1000]))
  }
}

/** See cutime and cstime in proc(5). */
function endedChildrenMs(): number {
  const stat = readFileSync('/proc/self/stat', 'utf8')
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
  return (Number(fields[13]) + Number(fields[14])) * TICK_MS
}
