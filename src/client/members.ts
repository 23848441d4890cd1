import { UnavailableError } from '../errors.ts'
import type { MemberAction, MembersRequest, MembersResponse, MemberStatus } from '../wire/members.ts'
import type { CallOptions } from './arguments.ts'
import { UnreachedError } from './unary-call.ts'
import type { Connector } from './runtime.ts'

/** A member of the cluster, as the leader sees it. */
export type Member = MemberStatus

/**
 * A change of one member:
 *
 * - `learner`: adds a member that gets all data, but does not vote. Makes a voter a learner.
 * - `voter`: makes a learner a voter.
 * - `remove`: removes a member.
 * - `update`: changes the addresses of a member.
 * - `replace`: a node has lost its disk. Its new data directory takes the place of the old one, as a learner.
 */
export interface MemberChange {
  readonly action: MemberAction
  readonly id: string
  /** The addresses of its ports (`host:port`). Default: as before. A new member needs a `peerAddress`. */
  readonly peerAddress?: string | undefined
  readonly clientAddress?: string | undefined
}

export interface ChangeOptions extends CallOptions {
  /** Makes the change even if it endangers the cluster. */
  readonly force?: boolean | undefined
}

/**
 * Asks the leader for the members, and to change them, by way of the first node that can be reached. Rejects with
 * UnavailableError if none can, or if the leader refuses for now; with InvalidArgumentError if a change makes no sense.
 */
export async function askMembers(
  connector: Pick<Connector, 'askMembers'>,
  endpoints: readonly string[],
  request: MembersRequest,
  timeoutMs: number,
): Promise<MembersResponse> {
  let last: unknown = new UnavailableError('no endpoints specified')
  for (const endpoint of endpoints) {
    try {
      return await connector.askMembers(endpoint, request, timeoutMs)
    } catch (error) {
      last = error
      if (!(error instanceof UnreachedError)) break
    }
  }
  throw last
}

/** The request for these changes. */
export function changeRequest(changes: readonly MemberChange[], force: boolean): MembersRequest {
  const given = changes.map(({ action, id, peerAddress = '', clientAddress = '' }) => ({
    action,
    id,
    peerAddress,
    clientAddress,
    incarnation: 0,
    featureLevel: 0,
  }))
  return { changes: given, force }
}
