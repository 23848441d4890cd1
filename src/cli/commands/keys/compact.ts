import type { Command } from 'commander'
import type { Invocation } from '../../context.ts'
import { parseRevision } from '../../input/option-values.ts'
import { ExitCode } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { printResult, withClient, type Call } from '../../with-client.ts'
import { CompactedError } from '../../../common/errors.ts'

/** `balsa compact R`: deletes the history before revision R. */
export function addCompact(program: Command, invocation: Invocation): void {
  const command = program
    .command('compact')
    .description('discard the history before a revision')
    .argument('<revision>', 'oldest revision to keep readable', parseRevision)
    .action(async (oldest: number) => {
      await withClient(command, invocation, async (call) => {
        const isDone = await isCompacted(call, oldest - 1)
        const { revision } = await call.client.compact(oldest, callOptions(call.options))
        const text = isDone
          ? `the history before revision ${oldest} was already compacted (current revision ${revision})`
          : `compacted the history before revision ${oldest} (current revision ${revision})`
        await printResult(call, { revision }, text)
        return ExitCode.Ok
      })
    })
}

/** The compaction itself reports every other problem. */
function isCompacted({ client, options }: Call, revision: number): Promise<boolean> {
  return client.get('\0', { ...callOptions(options), consistency: 'stale', revision }).then(
    () => false,
    (error: unknown) => error instanceof CompactedError,
  )
}
