import type { Command } from 'commander'
import { levelHeldError } from '../../../client/refusals.ts'
import { TIMES_LEVEL } from '../../../client/times.ts'
import { CompactedError } from '../../../errors.ts'
import { write } from '../../context.ts'
import { callOptions } from '../../global-options.ts'
import { parseRevision } from '../../input/option-values.ts'
import { formatTime, timeOption } from '../../input/times.ts'
import type { Call } from '../../with-client.ts'

/** The options that make a command read an earlier state. */
export interface AsOfFlags {
  readonly revision?: number
  /** In milliseconds since the epoch. */
  readonly at?: number
}

export function addAsOfOptions(command: Command): Command {
  return command
    .option('--revision <revision>', 'read the keys as of this revision', parseRevision)
    .addOption(timeOption('--at <time>', 'read the keys as of this time').conflicts('revision'))
}

/** Returns the read option for the flags. Warns if a time does not determine the revision. */
export async function asOf({ at, revision }: AsOfFlags, call: Call): Promise<{ revision?: number }> {
  if (at === undefined) return revision === undefined ? {} : { revision }
  const point = await call.client
    .revisionAt(new Date(at), callOptions(call.options))
    .catch((error: unknown) => rethrowWithHeldLevel(error, call))
  const choice = `reading revision ${point.revision}`
  if (point.ambiguous)
    await warn(
      call,
      `${formatTime(at)} occurred more than once, because a leader's clock was set back; ${choice}`,
    )
  if (point.approximate)
    await warn(call, `the times around ${formatTime(at)} are approximate; ${choice}, which may be too early`)
  return { revision: point.revision }
}

/** Changes in quick succession share a time, which therefore selects only the last of them. */
export async function warnOfSharedTime(
  key: Uint8Array,
  at: number,
  revision: number,
  call: Call,
): Promise<void> {
  const options = { ...callOptions(call.options), revision, limit: 2, keysOnly: true, times: true }
  const [last, previous] = await call.client.history(key, options).toArray()
  if (last?.time === undefined || at > last.time.latest.getTime()) return
  if (previous?.time?.date.getTime() !== last.time.date.getTime()) return
  await warn(
    call,
    `the key changed more than once at this time; showing revision ${last.revision}. ` +
      `For the change before it, use --revision ${previous.revision}`,
  )
}

/** If the cluster has no times because nodes hold its feature level, throws the error that names them instead. */
export async function rethrowWithHeldLevel(error: unknown, { client }: Call): Promise<never> {
  if (!(error instanceof CompactedError) || error.reason !== 'TIME_NOT_RETAINED' || error.earliestTime)
    throw error
  const { nodes } = await client.status()
  const holders = nodes.flatMap(({ id, featureLevel, maxFeatureLevel = Infinity }) =>
    Math.max(featureLevel ?? 0, maxFeatureLevel) < TIMES_LEVEL ? id : [],
  )
  throw holders.length > 0 ? levelHeldError(TIMES_LEVEL, holders) : error
}

function warn({ invocation }: Call, message: string): Promise<void> {
  return write(invocation.context.stderr, `balsa: warning: ${message}\n`)
}
