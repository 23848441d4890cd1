import type { Logger } from 'pino'
import { LOG_LEVELS } from '../../config/settings.ts'
import { invalid, refusal } from '../../wire/error-detail.ts'
import {
  type LogLevelRequest,
  logLevelRequest,
  type LogLevelResponse,
  logLevelResponse,
} from '../../wire/log-level.ts'
import { logLevelMethod } from '../../wire/services.ts'
import type { Method } from '../../requests/request.ts'
import { nameOf } from '../../kv/access/identity.ts'
import { ADMIN_ONLY } from '../../kv/access/permissions.ts'
import type { Replica } from '../../replica/replica.ts'

/** `Cluster.LogLevel`: gets or sets this node's log level. It is never forwarded, so it works without a leader. */
export function localLogLevel(
  id: string,
  logger: Logger,
  replica: Pick<Replica, 'accessControl'>,
): Method<LogLevelRequest, LogLevelResponse> {
  return {
    path: logLevelMethod.path,
    request: logLevelRequest,
    response: logLevelResponse,
    kind: 'other',
    class: 'probe',
    execute(request) {
      const { level, node } = request.body
      if (node !== '' && node !== id) return request.fail(refusal('UNAVAILABLE', `wrong node: this is ${id}`))
      const denied = replica.accessControl.refusalOf(request.user, ADMIN_ONLY)
      if (denied !== undefined) return request.fail(denied)
      const previous = logger.level
      if (level !== '' && level !== previous) {
        if (!LOG_LEVELS.some((name) => name === level))
          return request.fail(invalid(`invalid log level: expected one of ${LOG_LEVELS.join(', ')}`))
        // Logged regardless of the old and new levels, so that a log that goes quiet shows why.
        logger.level = 'info'
        logger.info({ from: previous, to: level, user: nameOf(request.user) }, 'log level changed')
        logger.level = level
      }
      request.succeed({ level: logger.level, previous })
    },
  }
}
