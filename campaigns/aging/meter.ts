import { readFileSync } from 'node:fs'
import type { NodeProcess } from '../../bench/clusters/node.ts'
import { threadTimesOf } from '../../bench/processes.ts'
import type { Cost, Growth } from './growth.ts'

/** In milliseconds. Idle nodes exchange heartbeats, and the start of a process varies. */
const NODE_SLACK_MS = 30
const PROCESS_SLACK_MS = 200

/** The kernel counts the CPU time of ended processes in ticks of this many milliseconds. */
const TICK_MS = 10

/**
 * Collects the CPU times of one age. The time on the clock would depend on what else the machine does. If something is
 * measured again under the same name, the lower cost counts.
 */
export class Meter {
  readonly costs: Cost[] = []
  readonly #nodes: readonly NodeProcess[]

  constructor(nodes: readonly NodeProcess[]) {
    this.#nodes = nodes
  }

  /** What the nodes spend on something that happens once. Those that start meanwhile count from their start. */
  async procedure(name: string, growth: Growth, work: () => Promise<unknown>): Promise<void> {
    this.#record({ name, growth, value: await this.#nodesMs(work), slack: PROCESS_SLACK_MS })
  }

  /** What the nodes spend on a call. A cheap one runs twice in a row, because cold code can double its cost. */
  async call(name: string, growth: Growth, work: () => Promise<unknown>): Promise<void> {
    if (growth === 'constant') await this.#call(name, growth, work)
    await this.#call(name, growth, work)
  }

  async #call(name: string, growth: Growth, work: () => Promise<unknown>): Promise<void> {
    this.#record({ name, growth, value: await this.#nodesMs(work), slack: NODE_SLACK_MS })
  }

  /** What the nodes spend on a command, and what the command itself does. */
  async command(name: string, growth: Growth, run: () => Promise<unknown>): Promise<void> {
    let value = Infinity
    await this.call(name, growth, async () => {
      const before = endedChildrenMs()
      await run()
      value = Math.min(value, endedChildrenMs() - before)
    })
    this.#record({ name: `${name}, in the command`, growth, value, slack: PROCESS_SLACK_MS })
  }

  #record(cost: Cost): void {
    const at = this.costs.findIndex(({ name }) => name === cost.name)
    if (at === -1) this.costs.push(cost)
    else if (cost.value < this.costs[at]!.value) this.costs[at] = cost
  }

  async #nodesMs(work: () => Promise<unknown>): Promise<number> {
    const before = this.#mainThreadMs()
    await work()
    let sum = 0
    for (const [pid, ms] of this.#mainThreadMs()) sum += ms - (before.get(pid) ?? 0)
    return sum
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
