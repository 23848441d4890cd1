import { defaultsOf, scenarioOf } from '../sim/scenario.ts'
import { FEATURES } from '../sim/swarm/features.ts'
import type { SeededResult } from './seeds.ts'

// Runs mutated clusters in their own process. `simulation-run.ts NODES SEEDS HOLDERS [FAULT …]` runs seeds from 1
// until one violates an invariant, and prints the result as JSON. Pass `swarm`, `recovery` or `self-repair` as NODES to run
// that simulation. For the swarm, the last arguments are feature filters.
const [nodes, seeds, leaseHolders] = process.argv.slice(2, 5).map(Number) as [number, number, number]
const chosen = process.argv.slice(5)
const recovery = process.argv[2] === 'recovery'
const selfRepair = process.argv[2] === 'self-repair'
const swarm = process.argv[2] === 'swarm'
const options = {
  ...defaultsOf({ recovery, selfRepair, swarm }),
  ...(selfRepair && { rate: 2 }),
  ...(!Number.isNaN(nodes) && { nodes: [nodes], leaseHolders }),
  ...(!swarm && chosen.length > 0 && { faults: chosen }),
}

async function firstFailure(): Promise<SeededResult> {
  for (let seed = 1; seed <= seeds; seed++) {
    const scenario = scenarioOf(seed, options)
    const matched = FEATURES.map((name): string =>
      scenario.plan.swarm?.features.has(name) ? name : `no ${name}`,
    )
    if (swarm && !chosen.every((filter) => matched.includes(filter))) continue
    const { breach } = await scenario.run()
    if (breach !== undefined) return { seed, broke: `${breach.rule}: ${breach.what}` }
  }
  return {}
}

console.log(JSON.stringify(await firstFailure()))
