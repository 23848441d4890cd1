import { describe, it } from 'node:test'
import { Deployment } from './deployment.ts'
import type { History } from './histories.ts'
import { PROCEDURES } from './procedures.ts'

/** A cell mostly waits for elections and retries, so several share a CPU. */
const CONCURRENT_CELLS = 6

/**
 * Runs every procedure on a cluster with this history. Each cell builds its own, because the directories record their
 * nodes' addresses, so copies could not run side by side.
 */
export function describeProcedures(title: string, history: History): void {
  describe(`the manual's procedures, on a cluster ${title}`, { concurrency: CONCURRENT_CELLS }, () => {
    for (const [name, procedure] of Object.entries(PROCEDURES)) {
      it(name, async () => {
        await using cluster = new Deployment()
        let phase = 'the history'
        try {
          await history(cluster)
          await cluster.write()
          phase = 'the procedure'
          await procedure(cluster)
          await cluster.verify()
          // A procedure must not leave settings behind that fail at the next start.
          phase = 'a power cut after the procedure'
          await cluster.onAll((machine) => machine.crash())
          await cluster.startAll()
          await cluster.settled()
        } catch (error) {
          throw new Error(`in ${phase}: ${(error as Error).message}\n${cluster.evidence}`, { cause: error })
        }
      })
    }
  })
}
