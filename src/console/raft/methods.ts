import { InvalidArgumentError, PermissionDeniedError } from '../../common/errors.ts'
import { ADMIN_ONLY } from '../../kv/access/permissions.ts'
import { toError } from '../../wire/errors/error-detail.ts'
import { addressesFor } from '../addresses.ts'
import type { ConsoleCaller, ConsoleDeps, Methods } from '../method.ts'
import { revokeToken } from '../session.ts'
import { type Member, RaftCollector, REPORT } from './collector.ts'
import { NODE_ACTIONS } from './types.ts'

/** A report that takes longer than this is left out of the overview. */
const REPORT_TIMEOUT_MS = 750

/** How long the serving node delays its own shutdown, so that the browser can switch to another node. */
const SHUTDOWN_DELAY_MS = 500

/** Returns the API methods for the Raft page. */
export function raftMethods(deps: ConsoleDeps): Methods<'raft' | 'controlNode'> {
  const { config, recorder, controlNode, channels, replica, clock } = deps
  const collector = new RaftCollector({
    self: config.id,
    members: () => membersOf(deps),
    fetchReport: async (id) =>
      id === config.id ? recorder.report() : channels.invoke(REPORT, undefined, id, REPORT_TIMEOUT_MS),
    now: recorder.now,
  })
  const refusalOf = ({ isLoopback, user }: ConsoleCaller): Error | undefined => {
    // The nodes of a local cluster listen only on loopback, but a proxy may forward to them.
    if (controlNode === undefined || !isLoopback)
      return new PermissionDeniedError(
        'nodes can be stopped and started only in a cluster from `balsa cluster start`, and only over loopback',
      )
    const refusal = replica.accessControl.refusalOf(user, ADMIN_ONLY)
    return refusal && toError(refusal, { write: false })
  }
  return {
    raft: async (_request, caller) => ({
      ...(await collector.overview()),
      mayControl: refusalOf(caller) === undefined,
    }),

    async controlNode(request, caller) {
      const refusal = refusalOf(caller)
      if (refusal !== undefined) throw refusal
      const members = membersOf(deps)
      const id = members.find((member) => member.id === request.id)?.id
      const action = NODE_ACTIONS.find((each) => each === request.action)
      if (id === undefined || action === undefined)
        throw new InvalidArgumentError(
          `"id" must be a member, and "action" must be one of: ${NODE_ACTIONS.join(', ')}`,
        )
      if (id !== config.id || action === 'start') {
        await controlNode!(id, action).catch((error: Error) => {
          throw new InvalidArgumentError(error.message)
        })
        return {}
      }
      const other = members.find((member) => member.id !== id && member.connected)
      if (other === undefined)
        throw new InvalidArgumentError(
          `${id} is the last node that can serve the console: start another one first`,
        )
      const moveTo = addressesFor(deps, caller.pageOrigin).find((each) => each.id === other.id)?.address
      // Revoking needs a leader, and stopping a node must work without one.
      if (moveTo !== undefined && request.issuedToken !== undefined)
        await revokeToken(deps.router, request.issuedToken, caller).catch(() => {})
      // There is no caller left to report a failure to. The page will show that the node is still running.
      clock.after(SHUTDOWN_DELAY_MS, () => void controlNode!(id, action).catch(() => {}))
      return moveTo === undefined ? {} : { moveTo }
    },
  }
}

function membersOf({ config, description, replica }: ConsoleDeps): Member[] {
  const { peers, configurations } = replica.view()
  const { voters, outgoing } = configurations.at(-1)!.configuration
  const self = { id: config.id, clientAddress: description.clientAddress, connected: true }
  return [self, ...peers].map(({ id, clientAddress, connected }) => {
    return { id, clientAddress, connected, voter: voters.includes(id) || outgoing.includes(id) }
  })
}
