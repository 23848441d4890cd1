import type { LogLevelRequest, LogLevelResponse } from '../../wire/admin/log-level.ts'
import { logLevelMethod } from '../../wire/services.ts'
import { callEndpoints, type OperatorOptions } from './operator-call.ts'

/**
 * Gets one node's log level, or sets it if the request has one, at whichever endpoint leads to that node or, with
 * `relay`, to any. Rejects like `unaryCall`.
 *
 * @param via the id of the node whose endpoint is preferred
 */
export function callLogLevel(
  request: LogLevelRequest,
  options: OperatorOptions,
  via = request.node,
): Promise<{ readonly endpoint: string; readonly response: LogLevelResponse }> {
  return callEndpoints(logLevelMethod, request, options, {
    isWrite: request.level !== '',
    prefers: ({ nodeId }) => via === '' || nodeId === via,
    verify: (endpoint, hello) =>
      hello instanceof Error || request.relay || request.node === '' || hello.nodeId === request.node
        ? undefined
        : `${endpoint}: wrong node: this is ${hello.nodeId}`,
  })
}
