import { defaultsOf, scenarioOf } from '../sim/scenario.ts'
import type { SeededResult } from './seeds.ts'

// Runs mutated clusters in their own process. `simulation-run.ts NODES SEEDS HOLDERS [FAULT …]` runs seeds from 1
// until one violates an invariant, and prints the result as JSON. Pass `recovery` or `self-repair` as NODES to run
// that simulation.
const [nodes, seeds, leaseHolders] = process.argv.slice(2, 5).map(Number) as [number, number, number]
const chosen = process.argv.slice(5)
const recovery = process.argv[2] === 'recovery'
const selfRepair = process.argv[2] === 'self-repair'
const options = {
  ...defaultsOf({ recovery, selfRepair }),
  ...(selfRepair && { rate: 2 }),
  ...(!recovery && !selfRepair && { nodes: [nodes], leaseHolders }),
  ...(chosen.length > 0 && { faults: chosen }),
}

async function firstFailure(): Promise<SeededResult> {
  for (let seed = 1; seed <= seeds; seed++) {
    const { breach } = await scenarioOf(seed, options).run()
    if (breach !== undefined) return { seed, broke: `${breach.rule}: ${breach.what}` }
  }
  return {}
}

console.log(JSON.stringify(await firstFailure()))
