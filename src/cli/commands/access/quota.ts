import type { Command } from 'commander'
import {
  listLimits,
  type Quota,
  type QuotaUsage,
  setLimit,
  usageRatio,
} from '../../../client/admin/operator-call.ts'
import { parseBytes } from '../../../config/setting-kinds.ts'
import { formatBytes } from '../../../common/format.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { parseCount, withOptionErrors } from '../../input/option-values.ts'
import { type Cell, createColors } from '../../output/terminal.ts'
import {
  addNotationOptions,
  decode,
  display,
  jsonKey,
  type Notation,
  type NotationFlags,
  notationOf,
} from '../../input/values.ts'
import { type Call, printResult, printTable, withClient } from '../../with-client.ts'
import { formatTable } from '../../output/columns.ts'

/** Usage above this fraction is highlighted. The alert uses the same threshold. */
const WARNING_RATIO = 0.8

interface PrefixFlags extends NotationFlags {
  readonly all?: boolean
}

interface SetFlags extends PrefixFlags {
  readonly bytes?: number
  readonly keys?: number
  readonly logOnly?: boolean
}

/** `balsa quota set | ls | rm`: limits how much can be stored under a prefix. */
export function addQuota(program: Command, invocation: Invocation): void {
  const quota = program.command('quota').description('limit the bytes and keys under a prefix')
  addNotationOptions(quota.command('set'))
    .description('set or replace the quota of a prefix')
    .argument('[prefix]', 'key prefix')
    .option('--all', 'the quota that covers all keys')
    .option('--bytes <size>', 'maximum total size of the keys and their values, such as 1GiB', parseSize)
    .option('--keys <count>', 'maximum number of keys', parseCount)
    .option('--log-only', 'log writes over the quota instead of rejecting them')
    .action((prefix: string | undefined, flags: SetFlags, command: Command) => {
      const { bytes: maxBytes = 0, keys: maxKeys = 0, logOnly } = flags
      if (maxBytes === 0 && maxKeys === 0) throw new UsageError('specify --bytes, --keys or both')
      const notation = notationOf(flags)
      const limit: Quota = {
        prefix: prefixOf(prefix, flags),
        maxBytes,
        maxKeys,
        mode: logOnly ? 'log' : 'enforce',
      }
      return withClient(command, invocation, (call) => set(call, limit, notation))
    })
  addNotationOptions(quota.command('ls'))
    .alias('list')
    .description('list the quotas and their usage')
    .action((flags: NotationFlags, command: Command) =>
      withClient(command, invocation, (call) => list(call, notationOf(flags))),
    )
  addNotationOptions(quota.command('rm'))
    .alias('remove')
    .description('remove the quota of a prefix, keeping its keys')
    .argument('[prefix]', 'key prefix')
    .option('--all', 'the quota that covers all keys')
    .action((prefix: string | undefined, flags: PrefixFlags, command: Command) => {
      const notation = notationOf(flags)
      const bytes = prefixOf(prefix, flags)
      return withClient(command, invocation, (call) => remove(call, bytes, notation))
    })
}

function prefixOf(text: string | undefined, flags: PrefixFlags): Uint8Array {
  const prefix = decode(text ?? '', notationOf(flags))
  if (flags.all ? text === undefined : prefix.length > 0) return prefix
  throw new UsageError('specify either a prefix that is not empty, or --all')
}

function parseSize(text: string): number {
  return withOptionErrors(() => parseBytes(text, 1, 2 ** 50))
}

async function set(call: Call, quota: Quota, notation: Notation): Promise<number> {
  await setLimit({ action: 'setQuota', quota }, call.options)
  // The quota is set, so a failure to read its usage must not fail the command.
  const listed = await listLimits(call.options).catch(() => undefined)
  const usage = listed?.quotas.find((each) => Buffer.compare(each.quota.prefix, quota.prefix) === 0)
  let text = `Set the quota on ${quoted(quota.prefix, notation)}`
  text += usage === undefined ? '.' : `: ${percentOf(usage)}% used.`
  if (usage !== undefined && usageRatio(usage) > 1)
    text += ` Writes that add to it are ${quota.mode === 'log' ? 'logged' : 'rejected'}.`
  await printResult(call, usage === undefined ? jsonQuota(quota, notation) : jsonUsage(usage, notation), text)
  return ExitCode.Ok
}

async function remove(call: Call, prefix: Uint8Array, notation: Notation): Promise<number> {
  const quota: Quota = { prefix, maxBytes: 0, maxKeys: 0, mode: 'enforce' }
  await setLimit({ action: 'removeQuota', quota }, call.options)
  const text = `Removed the quota on ${quoted(prefix, notation)}.`
  await printResult(call, { ...jsonPrefix(prefix, notation), removed: true }, text)
  return ExitCode.Ok
}

async function list(call: Call, notation: Notation): Promise<number> {
  const { quotas } = await listLimits(call.options)
  const rows = quotas.map((usage): Cell[] => {
    const { prefix, maxBytes, maxKeys, mode, copied } = usage.quota
    return [
      prefix.length === 0 ? '(all keys)' : display(prefix, notation),
      formatBytes(usage.bytes) + (maxBytes === 0 ? '' : ` of ${formatBytes(maxBytes)}`),
      String(usage.keys) + (maxKeys === 0 ? '' : ` of ${maxKeys}`),
      { text: `${percentOf(usage)}%`, color: usageRatio(usage) > WARNING_RATIO ? 'bad' : 'plain' },
      (mode === 'log' ? 'log only' : 'enforce') + (copied ? ', copied' : ''),
    ]
  })
  const head = ['prefix', 'bytes', 'keys', 'used', 'mode']
  const table =
    rows.length === 0
      ? 'No quotas. Add one with `balsa quota set`.'
      : formatTable(head, rows, createColors(call.invocation.context), new Set(head.slice(1, 4)))
  await printTable(call, { quotas: quotas.map((usage) => jsonUsage(usage, notation)) }, table)
  return ExitCode.Ok
}

/** Rounded down to a tenth, so that 100 means full. */
function percentOf(usage: QuotaUsage): number {
  return Math.floor(usageRatio(usage) * 1000 + 1e-9) / 10
}

function quoted(prefix: Uint8Array, notation: Notation): string {
  if (prefix.length === 0) return 'all keys'
  return `"${display(prefix, notation)}"`
}

function jsonPrefix(prefix: Uint8Array, notation: Notation): object {
  const { key, encoding } = jsonKey(prefix, notation)
  return { prefix: key, encoding }
}

function jsonQuota({ prefix, maxBytes, maxKeys, mode, copied = false }: Quota, notation: Notation): object {
  return {
    ...jsonPrefix(prefix, notation),
    maxBytes: maxBytes || null,
    maxKeys: maxKeys || null,
    mode,
    copied,
  }
}

function jsonUsage(usage: QuotaUsage, notation: Notation): object {
  const { quota, bytes, keys } = usage
  return { ...jsonQuota(quota, notation), bytes, keys, percent: percentOf(usage) }
}
