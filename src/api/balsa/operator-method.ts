import { BalsaError, StopError } from '../../common/errors.ts'
import { notLeader } from '../../replica/refusals.ts'
import type { Replica } from '../../replica/replica.ts'
import { detailFrom, type ErrorDetail, refusal } from '../../wire/errors/error-detail.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import type { Method } from '../../requests/request.ts'
import { ADMIN_ONLY } from '../../kv/access/permissions.ts'
import type { CallerIdentity } from '../../kv/access/identity.ts'

/**
 * Creates a leader method that makes nodes write files, contact other machines or limit clients. It requires the root role or, with
 * access control off, a caller on the same machine as the node that received the request.
 *
 * @param run called on the leader. If it throws a BalsaError, the caller receives that error's code.
 */
export function operatorMethod<Request, Result extends object>(
  replica: Pick<Replica, 'leaderHint' | 'accessControl' | 'status'>,
  method: Pick<Method<Request, Result>, 'path' | 'request' | 'response'>,
  run: (request: Request, user: CallerIdentity) => Promise<Result | ErrorDetail>,
): Method<Request, Result> {
  async function handle(
    request: Request,
    caller: Caller,
    user: CallerIdentity,
  ): Promise<Result | ErrorDetail> {
    // A follower checks before forwarding, because only it knows where the call came from.
    const denied = operatorRefusal(replica, caller, user)
    if (denied !== undefined) return denied
    if (replica.status.role !== 'leader')
      return notLeader(replica.status, () => replica.leaderHint()?.clientAddress ?? '')
    return run(request, user)
  }
  return {
    ...method,
    kind: 'other',
    class: 'control',
    async execute(request) {
      const result = await handle(request.body, request.caller, request.user).catch(expectedDetail)
      if ('notExecuted' in result) request.fail(result)
      else request.succeed(result)
    },
  }
}

/**
 * Describes the error of an administrative call, or throws it again if it is unexpected. Damage and disk errors here
 * concern other files, such as an archive, and so must not stop the node.
 */
export function expectedDetail(error: unknown): ErrorDetail {
  if (error instanceof BalsaError) return detailFrom(error)
  const isSystemError = error instanceof Error && 'syscall' in error
  if (error instanceof StopError || isSystemError) return refusal('UNAVAILABLE', String(error))
  throw error
}

/** Returns an error unless the caller has the root role or, with access control off, is on this machine. */
export function operatorRefusal(
  replica: Pick<Replica, 'accessControl'>,
  caller: Caller,
  user: CallerIdentity,
): ErrorDetail | undefined {
  const denied = replica.accessControl.refusalOf(user, ADMIN_ONLY)
  if (denied !== undefined) return denied
  if (!replica.accessControl.enabled && !caller.isLocal && !caller.forwarded) {
    return refusal(
      'PERMISSION_DENIED',
      "with access control off, this is only allowed from the node's own machine: run it there, or turn access control on and log in as root",
    )
  }
  return undefined
}
