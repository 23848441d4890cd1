import type { LogLevelRequest, LogLevelResponse } from '../wire/log-level.ts'
import { logLevelMethod } from '../wire/services.ts'
import { clientHeaders, dialTls, type ImmediateLogin, type TlsOptions, withoutScheme } from './credentials.ts'
import { unaryCall } from './unary-call.ts'

interface LogLevelOptions {
  readonly timeoutMs: number
  readonly tls?: TlsOptions | undefined
  readonly login?: ImmediateLogin | undefined
  readonly name?: string | undefined
}

/** Gets one node's log level, or sets it if the request has one. Rejects like `unaryCall`. */
export function callLogLevel(
  endpoint: string,
  request: LogLevelRequest,
  { timeoutMs, tls, login, name }: LogLevelOptions,
): Promise<LogLevelResponse> {
  const dial = { tls: tls && dialTls(tls), headers: clientHeaders(login, name) }
  return unaryCall(withoutScheme(endpoint), logLevelMethod, request, timeoutMs, dial)
}
