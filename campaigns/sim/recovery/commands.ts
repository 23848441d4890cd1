import { BalsaError } from '../../../src/common/errors.ts'
import type { Process } from '../engine/process.ts'
import { isDiskFailure } from '../node.ts'
import type { Cluster } from './cluster.ts'
import type { Services } from './node.ts'

/** A command is given up after this many milliseconds without a response. */
const COMMAND_TIMEOUT_MS = 2000

/** Runs an operator's command on the leader, if there is one. It may fail, or take effect after this has resolved. */
export function runOnLeader(
  operator: Process,
  cluster: Cluster,
  command: (node: Services) => Promise<unknown>,
): Promise<void> {
  return new Promise((resolve) => {
    const node = cluster.leader?.services
    if (node === undefined) return resolve()
    operator.clock.after(COMMAND_TIMEOUT_MS, resolve)
    const failed = (error: unknown): void =>
      void (error instanceof BalsaError || isDiskFailure(error) || cluster.world.threw(error))
    node.process.deliver(
      () =>
        void command(node)
          .catch(failed)
          .then(() => resolve()),
    )
  })
}
