import type { Command } from 'commander'
import { openBackupTarget, type BackupTarget } from '../../backup/backup-target.ts'
import { type Invocation, writeLines } from '../../context.ts'
import { ExitCode } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { showProgress } from '../../output/progress.ts'
import { ExportRecords, KEEP_TTL_HELP } from '../../output/export-records.ts'
import { withClient, type Call } from '../../with-client.ts'
import type { ReadOptions } from '../../../client/calls/arguments.ts'
import { addAsOfOptions, asOf, type AsOfFlags } from './as-of.ts'
import { inBatches, type KeepTtlFlag, liveLeases } from './lifetimes.ts'
import { longScan } from './extra-reads.ts'

interface ExportFlags extends AsOfFlags, KeepTtlFlag {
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
    .option('--keep-ttl', KEEP_TTL_HELP)
  addAsOfOptions(command).action(
    async (prefix: string, name: string, { force = false, ...flags }: ExportFlags) => {
      await withClient(command, invocation, async (call) => {
        const { signal = new AbortController().signal } = call.options
        const readOptions = {
          ...callOptions(call.options),
          ...(await asOf(flags, { prefix }, call)).readOptions,
        }
        const target = await openBackupTarget(name, invocation.context, { force, signal })
        const keys = await exportTo(target, prefix, readOptions, flags, call)
        await writeLines(invocation.context.stderr, `exported ${keys} ${keys === 1 ? 'key' : 'keys'}`)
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
  { keepTtl }: KeepTtlFlag,
  call: Call,
): Promise<number> {
  const { client, invocation } = call
  const records = new ExportRecords(keepTtl)
  using progress = showProgress(invocation.context.stderr, 'exporting', 0)
  let keys = 0
  let bytes = 0
  try {
    for await (const entries of inBatches(client.scan({ prefix }, { ...readOptions, ...longScan(call) }))) {
      const leases = keepTtl ? await liveLeases(entries, call) : undefined
      const lines = entries.map((entry) =>
        records.line(entry, entry.lease !== undefined, leases?.get(entry.lease ?? '')),
      )
      const batch = Buffer.from(lines.join(''))
      await target.write(batch)
      progress.update((bytes += batch.length), (keys += entries.length))
    }
    await target.finish()
  } catch (error) {
    await target.abandon()
    throw error
  }
  progress[Symbol.dispose]()
  await records.printWarnings(invocation.context)
  return keys
}
