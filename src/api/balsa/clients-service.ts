import type { Logger } from 'pino'
import type { Clock } from '../../common/clock.ts'
import { ADMIN_ONLY, ANY_USER } from '../../kv/access/permissions.ts'
import type { NodeId } from '../../raft/types.ts'
import type { Members } from '../../replica/membership/members.ts'
import type { Replica } from '../../replica/replica.ts'
import type { ClientAccounts } from '../../rpc/client-accounts.ts'
import type { Caller, StreamStatus } from '../../rpc/message-stream.ts'
import {
  clientsMethod,
  clientsReport,
  type ClientsReport,
  clientsRequest,
  type ClientsRequest,
  killClientMethod,
  killClientRequest,
  type KillClientRequest,
  killClientResponse,
  type KillClientResponse,
} from '../../wire/admin/clients.ts'
import { type ErrorDetail, refusal, toError } from '../../wire/errors/error-detail.ts'
import { operatorRefusal, expectedDetail } from './operator-method.ts'
import type { PeerChannels } from '../../requests/peer-channels.ts'
import type { Method } from '../../requests/request.ts'
import type { ClientActivity } from '../../telemetry/clients/client-activity.ts'
import { mergeReports, nodeReport, restrictReport } from '../../telemetry/clients/reports.ts'
import { nameOf, type CallerIdentity } from '../../kv/access/identity.ts'

/** How long to wait for another node, in milliseconds. */
const PEER_TIMEOUT_MS = 2000

/** The clients of the whole cluster. Both methods check the caller's permissions, and reject with a BalsaError. */
export interface ClientDirectory {
  /** Returns what the caller may see. */
  report(request: ClientsRequest, viewer: CallerIdentity): Promise<ClientsReport>
  /** Closes a connection on any node. Resolves to false if there is no such connection. */
  kill(id: string, caller: Caller, user: CallerIdentity): Promise<boolean>
}

export interface ClientDirectoryDeps {
  readonly id: NodeId
  readonly replica: Pick<Replica, 'accessControl' | 'servingGuard' | 'watches'>
  readonly members: Pick<Members, 'others'>
  readonly channels: Pick<PeerChannels, 'invoke'>
  readonly accounts: ClientAccounts
  readonly activity: ClientActivity
  readonly clock: Clock
  readonly logger: Pick<Logger, 'info'>
}

/**
 * Needs no leader, so it works when the cluster is too busy to keep one. The node that is called checks the
 * permissions, and calls the same methods on the others' peer ports, where they cover only that node.
 */
export class ClusterClients implements ClientDirectory {
  readonly #deps: ClientDirectoryDeps

  constructor(deps: ClientDirectoryDeps) {
    this.#deps = deps
  }

  /** `Cluster.Clients` and `Cluster.KillClient`, for both ports. */
  methods(): Method<unknown, unknown>[] {
    return [
      method<ClientsRequest, ClientsReport>(
        { path: clientsMethod.path, request: clientsRequest, response: clientsReport },
        async (request, caller, user) =>
          caller.isNode ? this.#localReport(request) : this.report(request, user),
      ),
      method<KillClientRequest, KillClientResponse>(
        { path: killClientMethod.path, request: killClientRequest, response: killClientResponse },
        async ({ id }, caller, user) => ({
          killed: caller.isNode ? this.#killLocal(id) : await this.kill(id, caller, user),
        }),
      ),
    ]
  }

  async report({ limit, user: wanted }: ClientsRequest, viewer: CallerIdentity): Promise<ClientsReport> {
    const { channels, members, replica } = this.#deps
    // Without the cluster's data, a node cannot determine whether a login is required.
    throwIf(replica.servingGuard.refusal ?? replica.accessControl.refusalOf(viewer, ANY_USER))
    const user = replica.accessControl.refusalOf(viewer, ADMIN_ONLY) === undefined ? wanted : nameOf(viewer)
    const remote = [...members.others.keys()].map((node) =>
      channels.invoke(clientsMethod, { limit, user }, node, PEER_TIMEOUT_MS).then(
        // The other node's permissions may be out of date.
        (report) => (user === undefined ? report : restrictReport(report, user, replica.accessControl)),
        (error: StreamStatus) => ({
          ...mergeReports([], 0),
          missingNodes: [{ node, reason: reasonOf(error) }],
        }),
      ),
    )
    return mergeReports([this.#localReport({ limit, user }), ...(await Promise.all(remote))], limit)
  }

  async kill(id: string, caller: Caller, user: CallerIdentity): Promise<boolean> {
    const { channels, logger, members, replica } = this.#deps
    throwIf(replica.servingGuard.refusal ?? operatorRefusal(replica, caller, user))
    const node = id.slice(0, id.lastIndexOf('-'))
    const { killed } = members.others.has(node)
      ? await channels
          .invoke(killClientMethod, { id }, node, PEER_TIMEOUT_MS)
          .catch((error: StreamStatus) => {
            const message = `cannot kill the client on ${node}: ${reasonOf(error)}`
            throw toError(refusal('UNAVAILABLE', message, error.diagnosis), { write: false })
          })
      : { killed: this.#killLocal(id) }
    if (killed) logger.info({ client: id, user: nameOf(user), address: caller.address }, 'killed a client')
    return killed
  }

  #localReport({ limit, user }: ClientsRequest): ClientsReport {
    const { accounts, activity, clock, id: node, replica } = this.#deps
    const watches = replica.watches.countsByConnection()
    const report = nodeReport({ node, now: clock.now(), accounts: accounts.all(), activity, watches })
    return mergeReports(
      [user === undefined ? report : restrictReport(report, user, replica.accessControl)],
      limit,
    )
  }

  #killLocal(id: string): boolean {
    const [, node, number] = /^(.*)-(\d+)$/.exec(id) ?? []
    const account = node === this.#deps.id ? this.#deps.accounts.find(Number(number)) : undefined
    account?.socket?.destroy()
    return account !== undefined
  }
}

function method<Body, Result>(
  codecs: Pick<Method<Body, Result>, 'path' | 'request' | 'response'>,
  run: (body: Body, caller: Caller, user: CallerIdentity) => Promise<Result>,
): Method<Body, Result> {
  return {
    ...codecs,
    kind: 'other',
    class: 'control',
    execute(request) {
      return run(request.body, request.caller, request.user).then(
        (result) => request.succeed(result),
        (error: unknown) => request.fail(expectedDetail(error)),
      )
    },
  }
}

function throwIf(error: ErrorDetail | undefined): void {
  if (error !== undefined) throw toError(error, { write: false })
}

function reasonOf({ diagnosis }: StreamStatus): string {
  return diagnosis === 'OLDER_RELEASE' ? 'runs an older release' : 'unreachable'
}
