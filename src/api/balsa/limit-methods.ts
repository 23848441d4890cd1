import { ADMIN_ONLY, ANY_USER } from '../../kv/access/permissions.ts'
import { notLeader } from '../../replica/refusals.ts'
import type { Replica } from '../../replica/replica.ts'
import { accessChange } from '../../wire/access/access-control.ts'
import { type ErrorDetail, invalid, refusal } from '../../wire/errors/error-detail.ts'
import {
  DEFAULT_SUBJECT,
  emptyMessage,
  isLimitAction,
  type LimitsResponse,
  limitsResponse,
} from '../../wire/access/limits.ts'
import { prefixEnd } from '../../wire/keys/range.ts'
import { limitsMethod, setLimitMethod } from '../../wire/services.ts'
import type { CommandResult } from '../../wire/types.ts'
import { commandOf, NO_SESSION } from '../../wire/unary/header.ts'
import { operatorMethod } from './operator-method.ts'
import type { Method } from '../../requests/request.ts'
import type { CallerIdentity } from '../../kv/access/identity.ts'
import { concernsTokens } from '../../requests/tokens/changes.ts'

/** Cluster.SetLimit, the only way to change a quota or a rate limit, and Cluster.Limits. Both run on the leader. */
export function limitMethods(replica: Replica): Method<unknown, unknown>[] {
  const set = operatorMethod(
    replica,
    { path: setLimitMethod.path, request: accessChange, response: emptyMessage },
    async (change, user): Promise<object | ErrorDetail> => {
      if (!isLimitAction(change.action) || concernsTokens(change))
        return invalid('SetLimit only changes quotas and rate limits')
      const command = commandOf(NO_SESSION, { type: 'rights', ...change })
      return new Promise<CommandResult | ErrorDetail>((resolve) =>
        replica.store.write(command, { user, succeed: resolve, fail: resolve }),
      )
    },
  )
  const list: Method<object, LimitsResponse> = {
    path: limitsMethod.path,
    request: emptyMessage,
    response: limitsResponse,
    kind: 'other',
    class: 'control',
    execute(request) {
      if (replica.status.role !== 'leader')
        return request.fail(notLeader(replica.status, () => replica.leaderHint()?.clientAddress ?? ''))
      if (replica.machine.applied.term !== replica.status.term)
        return request.fail(refusal('UNAVAILABLE', 'the new leader has not caught up with its log yet'))
      const denied = replica.accessControl.refusalOf(request.user, ANY_USER)
      if (denied !== undefined) request.fail(denied)
      else request.succeed(visibleLimits(replica.machine, request.user))
    },
  }
  return [set, list]
}

/**
 * The limits that a user may see: the quotas on prefixes that they can read entirely, and the rate limits that can
 * apply to them. Administrators see all.
 */
export function visibleLimits(
  { accessControl, quotas }: Pick<Replica['machine'], 'accessControl' | 'quotas'>,
  user: CallerIdentity,
): LimitsResponse {
  const isAdmin = accessControl.refusalOf(user, ADMIN_ONLY) === undefined
  const mayRead = (from: Uint8Array): boolean =>
    accessControl.refusalOf(user, { read: [{ from, to: prefixEnd(from) }], write: [] }) === undefined
  return {
    quotas: quotas.filter(({ quota }) => mayRead(quota.prefix)),
    rateLimits: accessControl.limits.rateLimits.filter(
      ({ subject }) => isAdmin || subject === user || subject === DEFAULT_SUBJECT,
    ),
  }
}
