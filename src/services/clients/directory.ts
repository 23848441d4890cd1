import type { Caller } from '../../rpc/message-stream.ts'
import type { ClientsReport, ClientsRequest } from '../../wire/clients.ts'

/** The clients of the whole cluster. Both methods check the caller's permissions, and reject with a BalsaError. */
export interface ClientDirectory {
  /** Returns what the caller may see. */
  report(request: ClientsRequest, caller: Caller): Promise<ClientsReport>
  /** Closes a connection on any node. Resolves to false if there is no such connection. */
  kill(id: string, caller: Caller): Promise<boolean>
}
