import type { BackupStream } from '../../client/admin/backup.ts'
import type { CliContext } from '../context.ts'
import type { GlobalOptions } from '../global-options.ts'
import { explainWait } from '../output/progress.ts'

/**
 * Requests a copy of the cluster's state from the nodes in `--endpoints`, and shows progress while waiting. Here,
 * `--timeout` limits how long a node may go without sending data.
 *
 * @param signal aborts the backup at any point
 * @throws BalsaError if no node starts a backup
 */
export async function requestBackup(
  context: CliContext,
  { endpoints, timeoutMs, tls, login, name, isTimeoutGiven }: GlobalOptions,
  signal?: AbortSignal,
): Promise<BackupStream> {
  let waitMessage = 'Waiting for a node to respond'
  const wait = explainWait(context.stderr, () => waitMessage)
  try {
    return await context.openBackup(endpoints, {
      timeoutMs: isTimeoutGiven ? timeoutMs : undefined,
      signal,
      tls,
      login,
      name,
      onAccepted: (endpoint) =>
        (waitMessage = `${endpoint} is preparing the backup by writing its state to disk`),
    })
  } finally {
    wait[Symbol.dispose]()
  }
}
