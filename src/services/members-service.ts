import type { Replica } from '../replica/replica.ts'
import { notLeader } from '../replica/refusals.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import {
  membersRequest,
  membersResponse,
  type MembersRequest,
  type MembersResponse,
} from '../wire/members.ts'
import { membersMethod } from '../wire/services.ts'
import type { Callers } from './callers.ts'
import { ID, type LeaderMethod } from './routed-request.ts'

/** The cluster to which the node belongs. */
export interface ClusterName {
  readonly clusterId: Uint8Array
  readonly clusterName: string
}

/** `Cluster.Members`: lists the members and changes them, at the leader. */
export function membersAtLeader(
  replica: Pick<Replica, 'leaderHint' | 'memberChanges' | 'status'>,
  callers: Pick<Callers, 'refusalOf'>,
  cluster: ClusterName,
): LeaderMethod<MembersRequest, MembersResponse> {
  const { memberChanges } = replica
  return {
    path: membersMethod.path,
    request: membersRequest,
    response: membersResponse,
    isRead: false,
    ask(request, reply) {
      if (replica.status.role !== 'leader') {
        const addressOf = (): string => replica.leaderHint()?.clientAddress ?? ''
        reply.refused(ID, notLeader(replica.status, addressOf))
        return
      }
      const change = async (): Promise<ErrorDetail | undefined> =>
        (await callers.refusalOf(reply.caller)) ?? (await memberChanges.change(request))
      const changed = request.changes.length > 0 ? change() : Promise.resolve(undefined)
      void changed.then((refusal) => {
        if (refusal === undefined) reply.answered({ ...cluster, members: memberChanges.list() })
        else reply.refused(ID, refusal)
      })
    },
  }
}
