import { failureOf, runCatcher, type CatcherResult } from './catch.ts'
import { Compiler } from './compiler.ts'
import type { Catcher, Mutant } from './mutant.ts'
import { SourceLocator } from './source-locator.ts'
import { StartupError } from './seeds.ts'
import { TreeCopy } from './tree-copy.ts'

/** The timeouts for one catcher's seeds: on a mutant, and on the unchanged source. */
const MUTANT_MS = 150_000
const UNCHANGED_MS = 600_000

/** A mutant's result. */
export interface Verdict extends CatcherResult {
  readonly mutant: Mutant
  /** Why it is invalid: it cannot be built, compiled or started. */
  readonly invalid: string | undefined
  readonly seconds: number
}

/**
 * Builds mutants in copies of the tree and runs their catchers, several in parallel. The checkout is never touched,
 * and changes to it during the run have no effect.
 */
export class MutantRunner implements Disposable {
  readonly #compiler: Compiler
  readonly #places: SourceLocator
  /** One per lane, claimed by the first mutant that needs it. */
  readonly #copies: TreeCopy[] = []
  readonly #pristine: TreeCopy
  readonly #signal: AbortSignal

  /**
   * @param root the root of the tree
   * @param jobs the number of mutants to run in parallel
   */
  constructor(root: string, jobs: number, signal: AbortSignal) {
    this.#signal = signal
    this.#pristine = new TreeCopy(root)
    for (let job = 0; job < jobs; job++) this.#copies.push(new TreeCopy(this.#pristine.root))
    this.#compiler = new Compiler(this.#pristine.root)
    this.#places = new SourceLocator(this.#pristine.root)
  }

  /**
   * Runs the same tests and seeds on the unchanged source, where they must all pass. Calls `found` for each failure.
   */
  async checkUnchanged(verdicts: readonly Verdict[], found: (problem: string) => void): Promise<void> {
    const checks = new Map<string, { catcher: Catcher; count: number }>()
    for (const { mutant, caught } of verdicts) {
      if (caught === undefined) continue
      for (const catcher of partsOf(mutant.caughtBy)) {
        const key = describe(catcher)
        const count = Math.max(checks.get(key)?.count ?? 0, caught.seeds ?? 0)
        checks.set(key, { catcher, count })
      }
    }
    const jobs = [...checks].map(([key, { catcher, count }]) => async () => {
      const upTo = catcher.kind === 'tests' ? catcher : { ...catcher, seeds: count }
      const failure = failureOf(await runCatcher(this.#pristine.root, upTo, this.#signal, UNCHANGED_MS))
      if (failure !== undefined) found(`${key}: ${failure}`)
    })
    await this.#inLanes(jobs)
  }

  /** Runs mutants, calling `done` as each finishes. Resolves to the results in the order of `mutants`. */
  async runAll(mutants: readonly Mutant[], done: (verdict: Verdict) => void): Promise<Verdict[]> {
    const verdicts: Verdict[] = []
    const jobs = mutants.map((mutant, position) => async (copy: TreeCopy) => {
      const verdict = await this.#run(mutant, copy)
      verdicts[position] = verdict
      if (!this.#signal.aborted) done(verdict)
    })
    await this.#inLanes(jobs)
    return verdicts
  }

  [Symbol.dispose](): void {
    for (const copy of [this.#pristine, ...this.#copies]) copy[Symbol.dispose]()
  }

  async #run(mutant: Mutant, copy: TreeCopy): Promise<Verdict> {
    const startedAt = performance.now()
    const verdict = (outcome: Partial<Verdict>): Verdict => ({
      mutant,
      caught: outcome.caught,
      timedOut: outcome.timedOut ?? false,
      invalid: outcome.invalid,
      seconds: (performance.now() - startedAt) / 1000,
    })
    try {
      const changed = this.#places.edit(mutant.edits)
      const problems = this.#compiler.problems(changed)
      if (problems.length > 0) return verdict({ invalid: `it does not compile: ${problems.join('; ')}` })
      const restore = copy.apply(changed)
      try {
        return verdict(await runCatcher(copy.root, mutant.caughtBy, this.#signal, MUTANT_MS))
      } finally {
        restore()
      }
    } catch (error) {
      if (error instanceof StartupError) return verdict({ invalid: `it does not start: ${error.message}` })
      return verdict({ invalid: error instanceof Error ? error.message : String(error) })
    }
  }

  async #inLanes(jobs: ((copy: TreeCopy) => Promise<void>)[]): Promise<void> {
    const waiting = [...jobs]
    await Promise.all(
      this.#copies.map(async (copy) => {
        for (let job = waiting.shift(); job && !this.#signal.aborted; job = waiting.shift()) await job(copy)
      }),
    )
  }
}

/** Splits a catcher into single test files, because mutants share some of them. */
function partsOf(catcher: Catcher): Catcher[] {
  return catcher.kind === 'tests'
    ? catcher.files.map((file) => ({ kind: 'tests', files: [file] }))
    : [catcher]
}

export function describe(catcher: Catcher): string {
  switch (catcher.kind) {
    case 'tests':
      return catcher.files.join(', ')
    case 'model': {
      const { servers, spares, leases } = catcher
      return `model network of ${servers}${spares > 0 ? `, and ${spares} that join` : leases ? ', with leases' : ''}`
    }
    case 'swarm':
      return `swarm with ${catcher.features.join(', ')}`
    case 'recovery':
    case 'self-repair':
      return `simulation of ${catcher.kind}${catcher.faults.length === 0 ? '' : ` under ${catcher.faults.join(', ')}`}`
    case 'simulation':
      return `simulation of ${catcher.nodes} nodes${catcher.faults === undefined ? '' : ` under ${catcher.faults.join(', ')}`}`
  }
}
