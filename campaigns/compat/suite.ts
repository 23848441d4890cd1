import { TestCluster } from '../../test/support/cluster.ts'

/** A program that was written for etcd, or tests of one. */
export interface Suite {
  readonly name: string
  readonly needs: string
  /** Takes minutes, and builds programs with Go. */
  readonly isLong?: boolean
  /** Where Balsa differs on purpose: the names of checks that have to fail, and why they may. */
  readonly known?: Readonly<Record<string, string>>
  /** @throws Missing if this machine does not have what it needs */
  readonly run: (checks: Checks) => Promise<void>
}

/** This machine does not have something that a suite needs. That is no failure of Balsa. */
export class Missing extends Error {}

/** What a suite has found. */
export class Checks {
  passed = 0
  failed = 0
  readonly #known: Readonly<Record<string, string>>

  constructor(known: Readonly<Record<string, string>> = {}) {
    this.#known = known
  }

  /** Tries something, and tells how it went. Resolves to whether it worked. */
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

  /** Counts something that worked, or did not because of a `problem`. */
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

export const ETCD_TIMES = Object.freeze({ heartbeatMs: 100, electionMs: 1000 })

/** A new node, in a process of its own, with the times of etcd. */
export function startNode(): Promise<TestCluster> {
  return TestCluster.start({ nodes: 1, ...ETCD_TIMES })
}
