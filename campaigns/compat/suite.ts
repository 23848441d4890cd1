import { TestCluster } from '../../test/support/cluster.ts'

/** A program written for etcd, or its tests. */
export interface Suite {
  readonly name: string
  readonly needs: string
  /** Takes minutes, and builds programs with Go. */
  readonly isLong?: boolean
  /** Intentional differences: the names of checks that are expected to fail, with the reasons. */
  readonly known?: Readonly<Record<string, string>>
  /** @throws MissingDependencyError if this machine lacks something that the suite needs */
  readonly run: (checks: Checks) => Promise<void>
}

/** This machine lacks something that a suite needs. This is not a Balsa failure. */
export class MissingDependencyError extends Error {}

/** A suite's results. */
export class Checks {
  passed = 0
  failed = 0
  readonly #known: Readonly<Record<string, string>>

  constructor(known: Readonly<Record<string, string>> = {}) {
    this.#known = known
  }

  /** Runs a check and reports the result. Resolves to whether it passed. */
  async check(name: string, attempt: () => unknown): Promise<boolean> {
    try {
      await attempt()
      this.report(name)
      return true
    } catch (error) {
      this.report(name, error instanceof Error ? error.message : String(error))
      return false
    }
  }

  /** Records a pass, or a failure if `problem` is given. */
  report(name: string, problem?: string): void {
    const reason = this.#known[name]
    if (reason !== undefined && problem !== undefined) {
      this.passed++
      console.log(`known ${name}: ${reason}`)
    } else if (reason === undefined && problem === undefined) {
      this.passed++
      console.log(`ok    ${name}`)
    } else {
      this.failed++
      console.log(`failed: ${name}: ${problem ?? `passes now, so remove the known difference: ${reason}`}`)
    }
  }
}

export const ETCD_TIMING = Object.freeze({ heartbeatMs: 100, electionMs: 1000 })

/** Starts a fresh node in its own process, with etcd's timing. */
export function startNode(): Promise<TestCluster> {
  return TestCluster.start({ nodes: 1, ...ETCD_TIMING })
}
