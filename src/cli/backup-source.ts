import type { BackupStream } from '../client/backup.ts'
import type { CliContext } from './context.ts'
import type { GlobalOptions } from './global-options.ts'
import { explainWait } from './progress.ts'

/**
 * Asks the nodes of `--endpoints` for a copy of the cluster's state, and shows progress while it waits. Here
 * `--timeout` limits how long a node may send nothing.
 *
 * @param signal ends the backup at any time
 * @throws BalsaError if no node starts a backup
 */
export async function askForBackup(
  context: CliContext,
  { endpoints, timeoutMs, tls, login, isTimeoutGiven }: GlobalOptions,
  signal?: AbortSignal,
): Promise<BackupStream> {
  let waitsFor = 'No node has answered yet'
  const wait = explainWait(context.stderr, () => waitsFor)
  try {
    return await context.openBackup(endpoints, {
      timeoutMs: isTimeoutGiven ? timeoutMs : undefined,
      signal,
      tls,
      login,
      taken: (endpoint) => (waitsFor = `${endpoint} is preparing the copy: it writes its state to its disk`),
    })
  } finally {
    wait[Symbol.dispose]()
  }
}
