import type { UnaryMethod } from '../wire/services.ts'
import { PermissionDeniedError } from '../errors.ts'
import { dialTls, type Login, loginHeaders, type TlsOptions, withoutScheme } from './credentials.ts'
import { ask, UnreachedError } from './unary-call.ts'

/** The cluster to ask, and how. */
export interface OperatorOptions {
  readonly endpoints: readonly string[]
  readonly timeoutMs: number
  readonly tls?: TlsOptions | undefined
  readonly login?: Login | undefined
}

/** Calls a method for operators. Tries each endpoint, as only the node on this machine may allow it. Rejects like `ask`. */
export async function askAsOperator<Request, Response>(
  method: UnaryMethod<Request, Response>,
  request: Request,
  { endpoints, timeoutMs, tls, login }: OperatorOptions,
): Promise<Response> {
  const dial = { tls: tls && dialTls(tls), headers: loginHeaders(login), isWrite: true }
  let failure: unknown
  for (const endpoint of endpoints) {
    try {
      return await ask(withoutScheme(endpoint), method, request, timeoutMs, dial)
    } catch (error) {
      if (error instanceof PermissionDeniedError) failure = error
      else if (error instanceof UnreachedError) failure ??= error
      else throw error
    }
  }
  throw failure
}
