import { isWildcard } from '../../config/address.ts'
import type { Replica } from '../../replica/replica.ts'
import { notLeader } from '../../replica/refusals.ts'
import { splitAddress } from '../../rpc/dialed-connection.ts'
import { type ErrorDetail, invalid } from '../../wire/errors/error-detail.ts'
import {
  membersRequest,
  membersResponse,
  type MembersRequest,
  type MembersResponse,
} from '../../wire/admin/members.ts'
import { membersMethod } from '../../wire/services.ts'
import type { Method } from '../../requests/request.ts'
import { ADMIN_ONLY } from '../../kv/access/permissions.ts'

/** The cluster that the node belongs to. */
export interface ClusterName {
  readonly clusterId: Uint8Array
  readonly clusterName: string
}

/** `Cluster.Members`: lists and changes the members, on the leader. */
export function membersAtLeader(
  replica: Pick<Replica, 'accessControl' | 'leaderHint' | 'machine' | 'memberChanges' | 'status'>,
  cluster: ClusterName,
): Method<MembersRequest, MembersResponse> {
  const { memberChanges } = replica
  return {
    path: membersMethod.path,
    request: membersRequest,
    response: membersResponse,
    kind: 'other',
    class: 'control',
    execute(request) {
      if (replica.status.role !== 'leader') {
        const addressOf = (): string => replica.leaderHint()?.clientAddress ?? ''
        request.fail(notLeader(replica.status, addressOf))
        return
      }
      const change = async (): Promise<ErrorDetail | undefined> =>
        replica.accessControl.refusalOf(request.user, ADMIN_ONLY) ??
        wildcardRefusal(request.body) ??
        (await memberChanges.change(request.body))
      const changed = request.body.changes.length > 0 ? change() : Promise.resolve(undefined)
      return changed.then((error) => {
        if (error !== undefined) return request.fail(error)
        const { index: configurationIndex, isChanging } = memberChanges
        const history = { lineage: replica.machine.lineage.encoded, configurationIndex, isChanging }
        request.succeed({ ...cluster, ...history, hasCallerGate: true, members: memberChanges.list() })
      })
    },
  }
}

function wildcardRefusal({ changes }: MembersRequest): ErrorDetail | undefined {
  const wildcard = changes
    .flatMap(({ peerAddress, clientAddress }) => [peerAddress, clientAddress])
    .find((address) => isWildcard(splitAddress(address).host))
  if (wildcard === undefined) return undefined
  return invalid(`${wildcard} is a wildcard address; use one that others can connect to`)
}
