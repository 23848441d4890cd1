import { systemClock, type Timer } from '../clock.ts'
import { PermissionDeniedError, UnauthenticatedError } from '../errors.ts'
import { clientsMethod, type ClientsReport, killClientMethod } from '../wire/clients.ts'
import { clientHeaders, dialTls, withoutScheme } from './credentials.ts'
import { callAsOperator, type OperatorOptions } from './operator-call.ts'
import { unaryCall, UnreachedError } from './unary-call.ts'

export type { ClientInfo, ClientsReport, HotKey, HotKeyClient, SlowRequest } from '../wire/clients.ts'

/** How long an endpoint has before the next one is tried as well. The report matters most when a node is stuck. */
const NEXT_ENDPOINT_MS = 500

/**
 * Fetches the clients, hot keys and slow requests of the whole cluster from the first node that responds. Rejects like
 * `unaryCall`.
 *
 * @param limit see `ClientsRequest`
 */
export async function fetchClientsReport(
  limit: number,
  { endpoints, timeoutMs, tls, login, name }: OperatorOptions,
  signal?: AbortSignal,
): Promise<ClientsReport> {
  const finished = new AbortController()
  const dial = {
    tls: tls && dialTls(tls),
    headers: clientHeaders(login, name),
    signal: signal ? AbortSignal.any([signal, finished.signal]) : finished.signal,
  }
  const attempts: Promise<ClientsReport>[] = []
  let timer: Timer | undefined
  try {
    for (const endpoint of endpoints) {
      attempts.push(unaryCall(withoutScheme(endpoint), clientsMethod, { limit }, timeoutMs, dial))
      const report = await Promise.race([
        Promise.any(attempts).catch(({ errors }: AggregateError) => {
          // Every node would refuse these credentials.
          const refusal = errors.find(isRefusal)
          if (refusal) throw refusal
          return undefined
        }),
        new Promise<undefined>((resolve) => {
          timer?.cancel()
          timer = systemClock().after(NEXT_ENDPOINT_MS, () => resolve(undefined))
        }),
      ])
      if (report) return report
    }
    return await Promise.any(attempts).catch(({ errors }: AggregateError) => {
      throw errors.find(isRefusal) ?? errors.find((error) => !(error instanceof UnreachedError)) ?? errors[0]
    })
  } finally {
    timer?.cancel()
    finished.abort()
  }
}

function isRefusal(error: unknown): error is Error {
  return error instanceof UnauthenticatedError || error instanceof PermissionDeniedError
}

/** Closes a client's connection. Resolves to false if there is no such connection. Rejects like `unaryCall`. */
export async function killClient(id: string, options: OperatorOptions): Promise<boolean> {
  return (await callAsOperator(killClientMethod, { id }, options)).killed
}
