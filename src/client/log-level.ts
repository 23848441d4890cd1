import type { LogLevelRequest, LogLevelResponse } from '../wire/log-level.ts'
import { logLevelMethod } from '../wire/services.ts'
import { callEndpoints, type OperatorOptions } from './operator-call.ts'

/**
 * Gets one node's log level, or sets it if the request has one, at whichever endpoint leads to that node. Rejects like
 * `unaryCall`.
 */
export function callLogLevel(
  request: LogLevelRequest,
  options: OperatorOptions,
): Promise<{ readonly endpoint: string; readonly response: LogLevelResponse }> {
  return callEndpoints(logLevelMethod, request, options, {
    isWrite: request.level !== '',
    prefers: () => true,
    verify: (endpoint, hello) =>
      hello instanceof Error || request.node === '' || hello.nodeId === request.node
        ? undefined
        : `${endpoint}: wrong node: this is ${hello.nodeId}`,
  })
}
