import type { Command } from 'commander'
import type { Invocation } from '../../context.ts'
import { PrefixOption, TextArgument } from '../../command-line.ts'
import { ExitCode, UsageError, UnfinishedError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { addNotationOptions, decode, display, type NotationFlags, notationOf } from '../../input/values.ts'
import { printExitReason, printResult, withClient, type Call } from '../../with-client.ts'
import { suggestPrefix } from './extra-reads.ts'
import { showProgress } from '../../output/progress.ts'
import type { BatchProgress } from '../../../client/keys/batches.ts'
import { formatCount } from '../../../common/format.ts'

/**
 * Deleting a range of millions of keys takes longer than other calls. The command still fails early if a majority is
 * unreachable.
 */
const RANGE_TIMEOUT_MS = 120_000

interface DeleteOptions extends NotationFlags {
  readonly prefix?: string
  readonly all?: boolean
  readonly batches?: boolean
}

/** `balsa delete K` and `balsa delete --prefix P`: exits with 1 if there is no such key. */
export function addDelete(program: Command, invocation: Invocation): void {
  const command = program
    .command('delete')
    .description('delete a key or a prefix; exits with 1 if nothing was deleted')
    .addArgument(new TextArgument('[key]'))
    .addOption(new PrefixOption('--prefix <prefix>', 'atomically delete all keys with this prefix'))
    .option('--all', 'atomically delete all keys in the store')
    .option(
      '--batches',
      'with --prefix or --all: delete 1,000 keys at a time, so that other clients do not wait',
    )
    .addHelpText(
      'after',
      '\nWith --prefix or --all, --timeout defaults to 2m, because deleting many keys takes a while.\nAll other writes wait meanwhile, so use --batches unless the delete must be atomic.',
    )
  addNotationOptions(command).action(async (keyArg: string | undefined, flags: DeleteOptions) => {
    const notation = notationOf(flags)
    if ([keyArg, flags.prefix, flags.all].filter((selector) => selector !== undefined).length !== 1)
      throw new UsageError('specify exactly one of a key, --prefix or --all')
    const prefix = decode(flags.prefix ?? '', notation)
    // For example, `--prefix "$P"` in a script where P is unset.
    if (flags.prefix !== undefined && prefix.length === 0)
      throw new UsageError('an empty prefix matches every key: use --all to delete them all')
    if (flags.batches && keyArg !== undefined) throw new UsageError('--batches requires --prefix or --all')
    if (keyArg === undefined) {
      return await withClient(command, invocation, async (call) => {
        const { isTimeoutGiven, timeoutMs } = call.options
        const options = {
          ...callOptions(call.options),
          timeoutMs: isTimeoutGiven ? timeoutMs : RANGE_TIMEOUT_MS,
        }
        const { deleted, revision } = await (flags.batches
          ? deleteInBatches(call, prefix)
          : call.client.deleteRange({ prefix }, options))
        await printResult(call, { deleted, revision }, `deleted ${deleted} (revision ${revision})`)
        return deleted > 0 ? ExitCode.Ok : ExitCode.NotFound
      })
    }
    const key = decode(keyArg, notation)
    await withClient(command, invocation, async (call) => {
      const { deleted, revision } = await call.client.delete(key, callOptions(call.options))
      if (deleted || call.options.json) {
        await printResult(call, { deleted, revision }, `deleted (revision ${revision})`)
      } else {
        await printExitReason(call, `key not found: ${display(key, notation)}`)
        await suggestPrefix(call, key, 'delete', revision)
      }
      return deleted ? ExitCode.Ok : ExitCode.NotFound
    })
  })
}

async function deleteInBatches(
  { client, invocation, options }: Call,
  prefix: Uint8Array,
): Promise<BatchProgress> {
  const { signal, timeoutMs } = callOptions(options)
  const total = await client.count({ prefix }, { signal, timeoutMs })
  using progress = showProgress(invocation.context.stderr, 'deleting', total, 'keys')
  let done = 0
  const onProgress = ({ deleted }: BatchProgress): void => progress.update(0, (done = deleted))
  try {
    return await client.deleteInBatches({ prefix }, { signal, timeoutMs, onProgress })
  } catch (error) {
    throw done === 0 ? error : new UnfinishedError(`${formatCount(done)} keys were deleted`, error)
  }
}
