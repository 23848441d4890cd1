import { BalsaError, StopError } from '../../errors.ts'
import { notLeader } from '../../replica/refusals.ts'
import type { Replica } from '../../replica/replica.ts'
import { detailFrom, type ErrorDetail, refusal } from '../../wire/error-detail.ts'
import type { Callers } from '../../requests/callers.ts'
import type { Caller } from '../../rpc/message-stream.ts'
import type { Method } from '../../requests/request.ts'

/**
 * Creates a leader method that makes nodes write files, contact other machines or limit clients. It requires the root role or, with
 * access control off, a caller on the same machine as the node that received the request.
 *
 * @param run called on the leader. If it throws a BalsaError, the caller receives that error's code.
 */
export function operatorMethod<Request, Result extends object>(
  replica: Pick<Replica, 'leaderHint' | 'accessControl' | 'status'>,
  callers: Pick<Callers, 'refusalOf'>,
  method: Pick<Method<Request, Result>, 'path' | 'request' | 'response'>,
  run: (request: Request, caller: Caller) => Promise<Result | ErrorDetail>,
): Method<Request, Result> {
  async function handle(request: Request, caller: Caller): Promise<Result | ErrorDetail> {
    // A follower checks before forwarding, because only it knows where the call came from.
    const denied = await operatorRefusal(replica, callers, caller)
    if (denied !== undefined) return denied
    if (replica.status.role !== 'leader')
      return notLeader(replica.status, () => replica.leaderHint()?.clientAddress ?? '')
    return run(request, caller)
  }
  return {
    ...method,
    kind: 'other',
    class: 'control',
    async execute(request) {
      const result = await handle(request.body, request.caller).catch(expectedDetail)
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

/** Resolves to an error unless the caller has the root role or, with access control off, is on this machine. */
export async function operatorRefusal(
  replica: Pick<Replica, 'accessControl'>,
  callers: Pick<Callers, 'refusalOf'>,
  caller: Caller,
): Promise<ErrorDetail | undefined> {
  const denied = await callers.refusalOf(caller)
  if (denied !== undefined) return denied
  if (!replica.accessControl.enabled && !caller.isLocal && !caller.forwarded) {
    return refusal(
      'PERMISSION_DENIED',
      "with access control off, this is only allowed from the node's own machine: run it there, or turn access control on and log in as root",
    )
  }
  return undefined
}
