import { clientsMethod, type ClientsReport, killClientMethod } from '../../wire/admin/clients.ts'
import { callAsOperator, type OperatorOptions } from './operator-call.ts'

export type {
  ClientInfo,
  ClientsReport,
  HotKey,
  HotKeyClient,
  SlowRequest,
} from '../../wire/admin/clients.ts'

/**
 * Fetches the clients, hot keys and slow requests of the whole cluster, which needs no leader. Rejects like
 * `unaryCall`.
 *
 * @param limit see `ClientsRequest`
 */
export function fetchClientsReport(
  limit: number,
  options: OperatorOptions,
  signal?: AbortSignal,
): Promise<ClientsReport> {
  return callAsOperator(clientsMethod, { limit }, options, { isWrite: false, signal })
}

/** Closes a client's connection. Resolves to false if there is no such connection. Rejects like `unaryCall`. */
export async function killClient(id: string, options: OperatorOptions): Promise<boolean> {
  return (await callAsOperator(killClientMethod, { id }, options)).killed
}
