import { callRuntime } from '../../../src/client/network/cluster-call.ts'
import type { Connector } from '../../../src/client/network/runtime.ts'
import { UnreachedError } from '../../../src/client/network/unary-call.ts'
import { UnavailableError } from '../../../src/common/errors.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import type { JoinerDeps } from '../../../src/server/joiner.ts'
import type { StatusResponse } from '../../../src/wire/admin/cluster.ts'
import { errorIn } from '../../../src/wire/errors/error-detail.ts'
import { exchangeMethod, membersMethod } from '../../../src/wire/services.ts'
import { clientAddress } from '../engine/addresses.ts'
import { CLIENT_STALL_TIMEOUT_MS, type Network } from '../engine/network.ts'
import type { Process } from '../engine/process.ts'
import { callOver } from '../engine/unary.ts'
import { ROOT } from '../../../src/kv/access/access-control.ts'
import type { Invariants } from '../invariants.ts'
import type { Trace } from '../trace.ts'

interface ConnectorHost {
  readonly network: Network
  readonly trace: Trace
  readonly ids: readonly NodeId[]
  readonly invariants?: Invariants
}

/** Connects a node's joiner to the simulated network. */
export function joinerConnector(
  world: ConnectorHost,
  process: Process,
  network: Pick<Network, 'dialer'> = world.network,
): JoinerDeps['connector'] {
  const dial = network.dialer(process, CLIENT_STALL_TIMEOUT_MS)
  return {
    askMembers: (endpoint, request, timeoutMs) =>
      new Promise((resolve, reject) => {
        const isWrite = request.changes.length > 0
        const timer = process.clock.after(timeoutMs, () => {
          call.abort()
          reject(new UnavailableError(`${endpoint}: no response`, { outcomeUnknown: isWrite }))
        })
        const call = callOver(
          dial,
          endpoint,
          membersMethod.path,
          membersMethod.requestSerialize(request),
          [['authorization', ROOT]],
          {
            succeeded(response) {
              timer.cancel()
              resolve(membersMethod.responseDeserialize(Buffer.from(response)))
            },
            failed({ details, unprocessed }, trailers) {
              timer.cancel()
              world.trace.note(process.name, () => `asked ${endpoint} for members: ${details}`)
              const outcomeUnknown = isWrite && errorIn(trailers)?.notExecuted !== true
              reject(
                unprocessed ? new UnreachedError(details) : new UnavailableError(details, { outcomeUnknown }),
              )
            },
          },
        )
      }),
    // The simulated nodes have no status service, and the joiner reads only these two fields.
    async status(endpoint) {
      const id = world.ids.find((each) => clientAddress(each) === endpoint)!
      const shadow = world.invariants?.shadows.get(id)
      if (!shadow?.up || !world.network.isReachable(process.name, id)) throw new UnreachedError(endpoint)
      return { id, term: shadow.term } as StatusResponse
    },
  }
}

/** Lets a node's joiner request hellos over the simulated network. */
export function joinerIdentifier(
  { network }: { readonly network: Pick<Network, 'dialer'> },
  process: Process,
): JoinerDeps['identify'] {
  const dial = network.dialer(process, CLIENT_STALL_TIMEOUT_MS)
  const connect: Connector['connect'] = (endpoint, listener) => dial(endpoint, exchangeMethod.path, listener)
  return callRuntime({ connect }, process.clock).identify
}
