import { runSeed } from '../../test/raft/support/seeded-run.ts'
import type { SeededResult } from './seeds.ts'

// Runs the mutated core in its own process. `model-run.ts SERVERS SPARES SEEDS LEASES` runs seeds from 1 until one
// fails, and prints the result as JSON. Spares are empty servers that may join. LEASES is 1 to enable leader leases,
// otherwise 0.
const [size, spares, seeds, leases] = process.argv.slice(2).map(Number) as [number, number, number, number]

function firstFailure(): SeededResult {
  for (let seed = 1; seed <= seeds; seed++) {
    try {
      runSeed(seed, { size, spares, leases: leases === 1 })
    } catch (error) {
      return { seed, broke: error instanceof Error ? error.message : String(error) }
    }
  }
  return {}
}

console.log(JSON.stringify(firstFailure()))
