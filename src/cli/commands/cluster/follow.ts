import type { Command } from 'commander'
import { callFollow } from '../../../client/admin/operator-call.ts'
import { UnavailableError } from '../../../common/errors.ts'
import { followStatusOf } from '../../../health/progress.ts'
import { describeStandby, summaryOf } from '../../../health/summaries.ts'
import type { Invocation } from '../../context.ts'
import { ExitCode, UsageError } from '../../failure.ts'
import { type Call, printResult, requireLeaderStatus, withClient } from '../../with-client.ts'
import { checkName } from '../../mistakes.ts'

/**
 * Default timeout in milliseconds. Longer than the leader's own timeout for an unresponsive source, so that the
 * leader's error reaches the user.
 */
const DEFAULT_TIMEOUT_MS = 20_000

interface FollowOptions {
  readonly prefix?: string
  readonly promote?: boolean
  readonly force?: boolean
  readonly recopy?: boolean
}

/** `balsa follow [SOURCE]`: makes a cluster the standby of another one, shows its lag, or promotes it. */
export function addFollow(program: Command, invocation: Invocation): void {
  const command = program
    .command('follow')
    .description('make a new cluster a read-only standby of another, or show its lag')
    .argument('[source]', 'comma-separated endpoints of the source cluster, or etcd://HOST:PORT for etcd')
    .option('--prefix <prefix>', 'replicate only keys with this prefix (default: all keys)')
    .option('--promote', 'stop following permanently and accept writes')
    .option('--force', 'promote even if the copy is incomplete')
    .option(
      '--recopy',
      'copy all data again if the source cannot be verified; deletes keys that are not in the source',
    )
  command.action(
    async (
      source: string | undefined,
      { prefix, promote = false, force = false, recopy = false }: FollowOptions,
    ) => {
      if (promote && source !== undefined)
        throw new UsageError('specify either a source or --promote, not both')
      if (force && !promote) throw new UsageError('--force requires --promote')
      if ((prefix !== undefined || recopy) && source === undefined)
        throw new UsageError('specify the address of the cluster to follow')
      await withClient(command, invocation, async (call) => {
        if (source === undefined && !promote) return showStatus(call)
        await checkName(invocation.context, source ?? '', "the source's address", 'See `balsa help follow`')
        const { options } = call
        const request = { source: source ?? '', prefix: Buffer.from(prefix ?? ''), promote, force, recopy }
        const timeoutMs = options.isTimeoutGiven ? options.timeoutMs : DEFAULT_TIMEOUT_MS
        const { revision, lastRevision } = await callFollow(request, { ...options, timeoutMs })
        const text = promote
          ? `Promoted, with all changes up to revision ${lastRevision}. Writes continue after revision ${revision}.`
          : `Following ${source}, which is at revision ${revision}. Run \`balsa follow\` to see the progress.`
        await printResult(call, promote ? { revision, lastRevision } : { source, revision }, text)
        return ExitCode.Ok
      })
    },
  )
}

async function showStatus(call: Call): Promise<number> {
  const status = await requireLeaderStatus(call)
  const isLeaderLost = status.nodes.some(({ id, reachable }) => id === status.leader && !reachable)
  if (!status.leader || isLeaderLost) throw new UnavailableError(summaryOf(status))
  const follow = followStatusOf(status)
  const text = follow ? describeStandby(follow) : 'This cluster is not following another cluster.'
  await printResult(call, { follow: follow ?? null }, text)
  const isHealthy = follow?.error === '' && !follow.copying && follow.sourceRevision > 0
  return isHealthy ? ExitCode.Ok : ExitCode.Unavailable
}
