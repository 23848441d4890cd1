import {
  type Contender,
  type HeldLock,
  InspectionClient,
  modeOf,
  withTidyValue,
} from '../../../client/admin/inspection.ts'
import { formatCount } from '../../../common/format.ts'
import { fitColumns, type FittedColumn } from '../../output/columns.ts'
import { ExitCode } from '../../failure.ts'
import { createColors } from '../../output/terminal.ts'
import { display, formatRoundedDuration, formatTimeLeft, jsonKey } from '../../input/values.ts'
import { type Call, printExitReason, printTable } from '../../with-client.ts'

export interface LockListFlags {
  readonly limit: number
  readonly waiters: number
}

const COLUMNS: readonly Omit<FittedColumn, 'cells'>[] = [
  { title: 'name', minWidth: 16 },
  { title: 'state' },
  { title: 'mode' },
  { title: 'host', minWidth: 12 },
  { title: 'pid', isNumeric: true },
  { title: 'age', isNumeric: true },
  { title: 'token', isNumeric: true, rank: 3 },
  { title: 'lease' },
  { title: 'expiry', rank: 2 },
  { title: 'value', minWidth: 8, rank: 1 },
]

/** `balsa lock ls`: lists the holders and waiters of locks and elections. */
export async function listLocks(
  call: Call,
  prefix: string,
  { limit, waiters }: LockListFlags,
  signal: AbortSignal,
): Promise<number> {
  const { options, invocation } = call
  const client = new InspectionClient(
    options,
    options.signal ? AbortSignal.any([signal, options.signal]) : signal,
  )
  const { locks, more } = await client.locks({ prefix: Buffer.from(prefix), limit, waiters })
  if (locks.length === 0 && !options.json) {
    await printExitReason(call, `no locks or elections${prefix === '' ? '' : ` start with "${prefix}"`}`)
    return ExitCode.Ok
  }
  const now = Date.now()
  const rows = locks.flatMap((lock) => rowsOf(lock, now))
  const columns = COLUMNS.map((column, i) => ({ ...column, cells: rows.map((cells) => cells[i] ?? '') }))
  // Only elections, semaphores and jobs have values, and only locks with readers show modes.
  const filled = columns.filter(({ cells }) => cells.length === 0 || cells.some((cell) => cell !== ''))
  const { context } = invocation
  const width = context.stdout.isTTY === true ? context.stdout.columns || 80 : Infinity
  const table = fitColumns(filled, width, createColors(context)).join('\n')
  await printTable(call, { locks: locks.map((lock) => jsonLock(lock, now)), more }, table)
  if (locks.some((lock) => lock.waiters.length === waiters && lock.waiterCount > waiters))
    await printExitReason(call, `some waiters are not listed, because --waiters is ${waiters}`)
  if (more) await printExitReason(call, 'there are more: give a longer prefix or a higher --limit')
  return ExitCode.Ok
}

/** The owner's clock may be ahead of ours. */
function ageOf({ owner }: Contender, now: number): number | undefined {
  return owner && Math.max(0, now - owner.sinceMs)
}

function rowsOf({ name, permits, holders, waiters, waiterCount }: HeldLock, now: number): string[][] {
  const label = display(name, 'utf8')
  const usage = `${formatCount(holders.length)} of ${formatCount(permits)} held`
  const queue = [...holders, ...waiters]
  const hasReaders = queue.some((contender) => modeOf(contender) === 'shared')
  const rows = queue.map((contender, position) => {
    const { owner, token, lease, value, valueBytes } = withTidyValue(contender, permits)
    const age = ageOf(contender, now)
    const role = owner?.isElection === true ? 'leader' : 'holder'
    // Not `display`, because truncation may have split a character.
    const text = Buffer.from(value).toString() + (valueBytes > value.length ? '…' : '')
    return [
      label,
      position < holders.length ? role : `waiter ${position + 1 - holders.length}`,
      hasReaders ? modeOf(contender) : '',
      owner?.host ?? '-',
      `${owner?.pid ?? '-'}`,
      age === undefined ? '-' : formatRoundedDuration(age),
      `${token}`,
      `${lease}`,
      formatTimeLeft(contender),
      permits > 1 && position === 0 ? usage : text,
    ]
  })
  const unlisted = waiterCount - waiters.length
  if (unlisted > 0) rows.push([label, `${formatCount(unlisted)} more`])
  return rows
}

function jsonLock({ name, mode, permits, holders, waiters, waiterCount }: HeldLock, now: number): object {
  const contenders = [...holders, ...waiters].map((contender) => {
    const { owner, token, lease, ttlMs, leftMs, value, valueBytes } = contender
    return {
      host: owner?.host ?? null,
      pid: owner?.pid ?? null,
      ageMs: ageOf(contender, now) ?? null,
      token,
      lease: `${lease}`,
      ttlMs,
      leftMs,
      value: Buffer.from(value).toString(),
      valueBytes,
      ...(modeOf(contender) === 'shared' && { mode: 'shared' }),
    }
  })
  const owner = holders[0]?.owner
  const kind = owner === undefined ? null : owner.isElection ? 'election' : 'lock'
  return {
    ...jsonKey(name, 'utf8'),
    kind,
    ...(mode === 'shared' && { mode }),
    permits,
    holder: contenders[0],
    holders: contenders.slice(0, holders.length),
    waiters: contenders.slice(holders.length),
    waiterCount,
  }
}
