/** One change to the source. It goes on fitting when files are moved and names are changed: see `Places`. */
export interface Edit {
  /** Where it was when this was written: from the root, with slashes. */
  readonly file: string
  /** Must be there exactly once. */
  readonly find: string
  readonly replace: string
}

/** Who is to catch a mutant. */
export type Catcher =
  /** Test files, each run until its end; one failing test is enough. */
  | { readonly kind: 'tests'; readonly files: readonly string[] }
  /** The model network of test/raft: random runs over the core alone, one seed after the other. */
  | {
      readonly kind: 'model'
      readonly servers: number
      /** Empty servers that may join. Without any, the members never change. */
      readonly spares: number
      /** Whether clients read under the leader's lease. */
      readonly leases: boolean
      readonly seeds: number
    }
  /** The simulator: whole clusters, one seed after the other. */
  | {
      readonly kind: 'simulation'
      readonly nodes: number
      readonly seeds: number
      /** Kinds of fault; absent: the simulator's own mixture. */
      readonly faults: readonly string[] | undefined
      /** Default: no clients hold leases. */
      readonly leaseHolders?: number
    }
  /** The simulation of archives, standbys and restores, one seed after the other. */
  | { readonly kind: 'recovery'; readonly seeds: number; readonly faults: readonly string[] }

/** A seeded bug: a classic mistake, as a change to the real source. */
export interface Mutant {
  readonly name: string
  /** What is wrong, and where the rule or the story of the bug stands. */
  readonly mistake: string
  readonly edits: readonly Edit[]
  readonly caughtBy: Catcher
}

/** Caught by these test files. */
export function tests(...files: string[]): Catcher {
  return { kind: 'tests', files: files.map((file) => `test/${file}.test.ts`) }
}

/** Caught by random runs of a model network of so many servers, within so many seeds. */
export function model(servers: number, seeds = 2000): Catcher {
  return { kind: 'model', servers, spares: 0, leases: false, seeds }
}

/** Caught by random runs of a model network of three servers whose leaders have leases. */
export function leasingModel(seeds = 2000): Catcher {
  return { kind: 'model', servers: 3, spares: 0, leases: true, seeds }
}

/** Caught by random runs of a model network whose members change: three servers found it, and so many may join. */
export function changingModel(spares: number, seeds = 2000): Catcher {
  return { kind: 'model', servers: 3, spares, leases: false, seeds }
}

/** Caught by simulated clusters of so many nodes, within so many seeds. */
export function simulation(nodes: number, seeds = 200, faults?: readonly string[]): Catcher {
  return { kind: 'simulation', nodes, seeds, faults }
}

/** Caught by simulated clusters of three nodes whose clients hold leases, within so many seeds. */
export function leaseSimulation(seeds = 50): Catcher {
  return { kind: 'simulation', nodes: 3, seeds, faults: undefined, leaseHolders: 3 }
}

/** Caught by the simulation of recovery, within so many seeds. Without `faults`, it uses its own mixture. */
export function recovery(seeds = 200, faults: readonly string[] = []): Catcher {
  return { kind: 'recovery', seeds, faults }
}
