import type { Logger } from 'pino'
import { LOG_LEVELS } from '../../config/settings.ts'
import { invalid, refusal } from '../../wire/errors/error-detail.ts'
import {
  type LogLevelRequest,
  logLevelRequest,
  type LogLevelResponse,
  logLevelResponse,
} from '../../wire/admin/log-level.ts'
import { logLevelMethod } from '../../wire/services.ts'
import type { Method } from '../../requests/request.ts'
import { nameOf } from '../../kv/access/identity.ts'
import { ADMIN_ONLY } from '../../kv/access/permissions.ts'
import type { Replica } from '../../replica/replica.ts'
import type { Members } from '../../replica/membership/members.ts'
import type { PeerChannels } from '../../requests/peer-channels.ts'
import type { StreamStatus } from '../../rpc/message-stream.ts'

/** Timeout for a relayed call, in milliseconds. */
const PEER_TIMEOUT_MS = 2000

interface LogLevelDeps {
  readonly id: string
  readonly logger: Logger
  readonly replica: Pick<Replica, 'accessControl' | 'servingGuard'>
  readonly members: Pick<Members, 'others'>
  readonly channels: Pick<PeerChannels, 'invoke'>
}

/**
 * `Cluster.LogLevel`: gets or sets a node's log level, and works without a leader. A node that relays the call checks
 * the permissions itself.
 */
export function nodeLogLevel({
  channels,
  id,
  logger,
  members,
  replica,
}: LogLevelDeps): Method<LogLevelRequest, LogLevelResponse> {
  return {
    path: logLevelMethod.path,
    request: logLevelRequest,
    response: logLevelResponse,
    kind: 'other',
    class: 'probe',
    execute(request) {
      const { level, node, relay } = request.body
      const isForPeer = node !== '' && node !== id
      // Without the cluster's data, a node cannot determine whether a login is required.
      const mayRelay = relay && members.others.has(node) && replica.servingGuard.refusal === undefined
      if (isForPeer && !mayRelay) return request.fail(refusal('UNAVAILABLE', `wrong node: this is ${id}`))
      const denied = request.caller.isNode
        ? undefined
        : replica.accessControl.refusalOf(request.user, ADMIN_ONLY)
      if (denied !== undefined) return request.fail(denied)
      if (level !== '' && !LOG_LEVELS.some((name) => name === level))
        return request.fail(invalid(`invalid log level: expected one of ${LOG_LEVELS.join(', ')}`))
      // Only the relaying node knows the user.
      const user = request.caller.isNode ? undefined : nameOf(request.user)
      if (isForPeer) {
        if (level !== '') logger.info({ peer: node, to: level, user }, 'relaying a change of the log level')
        return channels.invoke(logLevelMethod, { level, node }, node, PEER_TIMEOUT_MS).then(
          (response) => request.succeed(response),
          ({ diagnosis }: StreamStatus) => {
            if (diagnosis === 'OLDER_RELEASE')
              return request.fail(refusal('UNAVAILABLE', `${node} runs an older release`, diagnosis))
            request.fail({
              ...refusal('UNAVAILABLE', `${node} did not respond to ${id}`),
              notExecuted: false,
            })
          },
        )
      }
      const previous = logger.level
      if (level !== '' && level !== previous) {
        // Logged regardless of the old and new levels, so that a log that goes quiet shows why.
        logger.level = 'info'
        logger.info({ from: previous, to: level, user }, 'log level changed')
        logger.level = level
      }
      request.succeed({ level: logger.level, previous })
    },
  }
}
