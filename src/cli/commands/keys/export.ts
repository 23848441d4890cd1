import type { Command } from 'commander'
import { openBackupTarget, type BackupTarget } from '../../backup/backup-target.ts'
import { write, type Invocation } from '../../context.ts'
import { ExitCode } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { showProgress } from '../../output/progress.ts'
import { jsonEntry } from '../../input/values.ts'
import { withClient, type Call } from '../../with-client.ts'
import type { ReadOptions } from '../../../client/arguments.ts'
import { addAsOfOptions, asOf, type AsOfFlags } from './as-of.ts'

/** Lines are written in batches of about this many characters. Each write is a round trip to another thread. */
const BATCH_LENGTH = 64 * 1024

interface ExportFlags extends AsOfFlags {
  readonly force?: boolean
}

/** `balsa export PREFIX FILE`: writes a consistent snapshot of the entries as JSON lines. */
export function addExport(program: Command, invocation: Invocation): void {
  const command = program
    .command('export')
    .description('export the entries under a prefix as JSON lines; see also `balsa import`')
    .argument('<prefix>', 'key prefix, such as jobs/, or "" for all keys')
    .argument('<file>', 'output file or pipe, or - for standard output')
    .option('--force', 'overwrite the file if it exists')
  addAsOfOptions(command).action(
    async (prefix: string, name: string, { force = false, ...flags }: ExportFlags) => {
      await withClient(command, invocation, async (call) => {
        const { signal = new AbortController().signal } = call.options
        const readOptions = { ...callOptions(call.options), ...(await asOf(flags, call)).readOptions }
        const target = await openBackupTarget(name, invocation.context, { force, signal })
        const keys = await exportTo(target, prefix, readOptions, call)
        await write(invocation.context.stderr, `exported ${keys} ${keys === 1 ? 'key' : 'keys'}\n`)
        return ExitCode.Ok
      })
    },
  )
}

/** Returns the number of keys. */
async function exportTo(
  target: BackupTarget,
  prefix: string,
  readOptions: ReadOptions,
  { client, invocation }: Call,
): Promise<number> {
  using progress = showProgress(invocation.context.stderr, 'exporting', 0)
  let keys = 0
  let bytes = 0
  let lines = ''
  const flush = async (): Promise<void> => {
    const batch = Buffer.from(lines)
    lines = ''
    await target.write(batch)
    progress.update((bytes += batch.length), keys)
  }
  try {
    for await (const entry of client.scan({ prefix }, readOptions)) {
      lines += `${JSON.stringify(jsonEntry(entry, 'utf8'))}\n`
      keys++
      if (lines.length >= BATCH_LENGTH) await flush()
    }
    if (lines !== '') await flush()
    await target.finish()
    return keys
  } catch (error) {
    await target.abandon()
    throw error
  }
}
