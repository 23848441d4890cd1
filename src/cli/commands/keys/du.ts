import type { Command } from 'commander'
import {
  InspectionClient,
  MAX_USAGE_ROWS,
  type QuotaUsage,
  type Usage,
  usageRatio,
  type UsageReport,
} from '../../../client/admin/inspection.ts'
import { formatBytes, formatCount } from '../../../common/format.ts'
import { fitColumns } from '../../output/columns.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode } from '../../failure.ts'
import { integerParser } from '../../input/option-values.ts'
import { type Progress, showProgress } from '../../output/progress.ts'
import { interruptible } from '../../signals.ts'
import { type Colors, createColors } from '../../output/terminal.ts'
import {
  addNotationOptions,
  decode,
  display,
  jsonKey,
  type Notation,
  type NotationFlags,
  notationOf,
} from '../../input/values.ts'
import { type Call, printExitReason, printTable, withClient } from '../../with-client.ts'

interface UsageFlags extends NotationFlags {
  readonly limit: number
  readonly largest: number
  readonly separator?: readonly string[]
}

/** `balsa du [PREFIX]`: shows what takes up the space under a prefix. */
export function addDu(program: Command, invocation: Invocation): void {
  const parseRows = integerParser(0, MAX_USAGE_ROWS)
  const command = program
    .command('du')
    .description(
      'show the space used under a prefix; lists keys, size and history per child prefix, the largest keys, and quotas',
    )
    .argument('[prefix]', 'key prefix, such as jobs/; omit for all keys', '')
    .option('--limit <count>', 'number of children to list; the others are summed up', parseRows, 20)
    .option('--largest <count>', 'number of largest keys to list', parseRows, 5)
    .option(
      '--separator <text>',
      'text that ends a child prefix; can be repeated (default: / and :)',
      (text: string, before: readonly string[] | undefined) => [...(before ?? []), text],
    )
  addNotationOptions(command).action((prefix: string, flags: UsageFlags) =>
    withClient(command, invocation, (call) =>
      interruptible(invocation.context.signals, (signal) => showUsage(call, prefix, flags, signal)),
    ),
  )
}

async function showUsage(call: Call, text: string, flags: UsageFlags, signal: AbortSignal): Promise<number> {
  const { options, invocation } = call
  const notation = notationOf(flags)
  const prefix = decode(text, notation)
  const separators = flags.separator?.map((each) => decode(each, notation)) ?? []
  const client = new InspectionClient(
    options,
    options.signal ? AbortSignal.any([signal, options.signal]) : signal,
  )
  let progress: Progress | undefined
  const onProgress = ({ total: { keys, bytes }, cursor }: UsageReport): void => {
    call.progressed?.()
    if (options.json) return
    progress ??= showProgress(invocation.context.stderr, 'counting', keys + (cursor?.keysLeft ?? 0), 'keys')
    progress.update(bytes, keys)
  }
  const report = await client
    .usage({ prefix, separators, children: flags.limit, largest: flags.largest }, onProgress)
    .finally(() => progress?.[Symbol.dispose]())
  const quotas = (await client.limits()).quotas.filter(({ quota }) => overlap(quota.prefix, prefix))
  const table = formatReport(report, quotas, notation, createColors(invocation.context))
  await printTable(call, jsonReport(report, quotas, notation), table)
  if (report.isFiltered) await printExitReason(call, 'only the keys that you may read were counted')
  return ExitCode.Ok
}

/** True if one prefix contains the other. */
function overlap(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a.subarray(0, b.length), b.subarray(0, a.length)) === 0
}

function jsonReport(report: UsageReport, quotas: readonly QuotaUsage[], notation: Notation): object {
  const named = <Row extends { readonly name: Uint8Array }>({ name, ...row }: Row): object => ({
    ...jsonKey(name, notation),
    ...row,
  })
  return {
    total: report.total,
    children: report.children.map(named),
    rest: { children: report.restCount, ...report.rest },
    largest: report.largest.map(named),
    quotas: quotas.map(({ quota: { prefix, ...limits }, keys, bytes }) => ({
      ...jsonKey(prefix, notation),
      ...limits,
      keys,
      bytes,
    })),
    isFiltered: report.isFiltered,
  }
}

function formatReport(
  { total, children, rest, restCount, largest }: UsageReport,
  quotas: readonly QuotaUsage[],
  notation: Notation,
  paint: Colors,
): string {
  const nameOf = ({ name, isTruncated }: { name: Uint8Array; isTruncated: boolean }): string =>
    display(name, notation) + (isTruncated ? '…' : '')
  const row = ({ keys, bytes, historyBytes, versions }: Usage, name: string): string[] => [
    formatCount(keys),
    formatBytes(bytes),
    formatBytes(historyBytes),
    formatCount(versions),
    name,
  ]
  const rows = children.map((child) => row(child, nameOf(child)))
  if (restCount > 0) rows.push(row(rest, `(${formatCount(restCount)} more)`))
  rows.push(row(total, '(total)'))
  const tables = [formatRows(['keys', 'size', 'history', 'versions', 'name'], rows, paint)]
  if (largest.length > 0) {
    const keys = largest.map((key) => [formatBytes(key.bytes), nameOf(key)])
    tables.push(formatRows(['size', 'largest keys'], keys, paint))
  }
  if (quotas.length > 0) {
    const limits = quotas.map((usage) => quotaRow(usage, notation))
    tables.push(formatRows(['used', 'keys', 'size', 'quota'], limits, paint))
  }
  return tables.join('\n\n')
}

/** The name comes last and is never shortened, so that it can be copied into the next command. */
function formatRows(head: readonly string[], rows: readonly (readonly string[])[], paint: Colors): string {
  const columns = head.map((title, i) => ({
    title,
    cells: rows.map((cells) => cells[i]!),
    isNumeric: i < head.length - 1,
  }))
  return fitColumns(columns, Infinity, paint).join('\n')
}

function quotaRow(usage: QuotaUsage, notation: Notation): string[] {
  const { prefix, maxKeys, maxBytes, mode } = usage.quota
  const outOf = (used: number, max: number, format: (count: number) => string): string =>
    max === 0 ? format(used) : `${format(used)} of ${format(max)}`
  return [
    `${Math.floor(100 * usageRatio(usage))}%`,
    outOf(usage.keys, maxKeys, formatCount),
    outOf(usage.bytes, maxBytes, formatBytes),
    (prefix.length === 0 ? '(all keys)' : display(prefix, notation)) + (mode === 'log' ? ' (log only)' : ''),
  ]
}
