import type { Feature } from '../sim/swarm/features.ts'

/** One change to the source. It still applies after files are moved and names are changed; see `SourceLocator`. */
export interface Edit {
  /** The file's path when the edit was written, relative to the root and with forward slashes. */
  readonly file: string
  /** Must occur exactly once. */
  readonly find: string
  readonly replace: string
}

/** A feature that a seed must have or must not have. */
type FeatureFilter = Feature | `no ${Feature}`

/** What is expected to catch a mutant. */
export type Catcher =
  /** Test files, each run to completion. One failing test is enough. */
  | { readonly kind: 'tests'; readonly files: readonly string[] }
  /** The model network in test/raft: random runs of the core alone, seed by seed. */
  | {
      readonly kind: 'model'
      readonly servers: number
      /** Empty servers that may join. With none, membership never changes. */
      readonly spares: number
      /** Whether clients read under the leader's lease. */
      readonly leases: boolean
      readonly seeds: number
    }
  /** The simulator: whole clusters, seed by seed. */
  | {
      readonly kind: 'simulation'
      readonly nodes: number
      readonly seeds: number
      /** The kinds of fault; undefined for the simulator's default mix. */
      readonly faults: readonly string[] | undefined
      /** By default, no clients hold leases. */
      readonly leaseHolders?: number
    }
  | { readonly kind: 'swarm'; readonly seeds: number; readonly features: readonly FeatureFilter[] }
  /** The simulation of failovers and restores, or that of self-repair, seed by seed. */
  | {
      readonly kind: 'recovery' | 'self-repair'
      readonly seeds: number
      readonly faults: readonly string[]
    }

/** A seeded bug: a classic mistake, as a change to the real source. */
export interface Mutant {
  readonly name: string
  /** Describes the bug, and cites the rule that it breaks or where it was reported. */
  readonly mistake: string
  readonly edits: readonly Edit[]
  readonly caughtBy: Catcher
}

/** Caught by these test files. */
export function tests(...files: string[]): Catcher {
  return { kind: 'tests', files: files.map((file) => `test/${file}.test.ts`) }
}

/** Caught by the specification's counterexamples, staged in the simulator. */
export const COUNTEREXAMPLES = tests('campaigns/sim/counterexamples.slow')

/** Caught within `seeds` random runs of a model network with this many servers. */
export function model(servers: number, seeds = 2000): Catcher {
  return { kind: 'model', servers, spares: 0, leases: false, seeds }
}

/** Caught by random runs of a model network of three servers whose leaders have leases. */
export function leasingModel(seeds = 2000): Catcher {
  return { kind: 'model', servers: 3, spares: 0, leases: true, seeds }
}

/**
 * Caught by random runs of a model network with membership changes: three founders, and `spares` servers that may
 * join.
 */
export function changingModel(spares: number, seeds = 2000): Catcher {
  return { kind: 'model', servers: 3, spares, leases: false, seeds }
}

/** Caught within `seeds` runs of a simulated cluster with this many nodes. */
export function simulation(nodes: number, seeds = 200, faults?: readonly string[]): Catcher {
  return { kind: 'simulation', nodes, seeds, faults }
}

/** Caught within `seeds` runs of a simulated three-node cluster whose clients hold leases. */
export function leaseSimulation(seeds = 50): Catcher {
  return { kind: 'simulation', nodes: 3, seeds, faults: undefined, leaseHolders: 3 }
}

/** Caught within `seeds` runs of the recovery simulation. Without `faults`, it uses its default mix. */
export function recovery(seeds = 200, faults: readonly string[] = []): Catcher {
  return { kind: 'recovery', seeds, faults }
}

/** Caught within `seeds` runs of the self-repair simulation. Without `faults`, it uses its default mix. */
export function selfRepair(seeds = 200, faults: readonly string[] = []): Catcher {
  return { kind: 'self-repair', seeds, faults }
}

/** Caught by the swarm, which chooses its own features and faults. To save time, seeds that do not match are skipped. */
export function swarm(...features: FeatureFilter[]): Catcher {
  return { kind: 'swarm', seeds: 400, features }
}
