import { ADMIN_ONLY } from '../../../kv/access/permissions.ts'
import type { MemberAction, MemberChangeRequest, MemberStatus } from '../../../wire/admin/members.ts'
import { errors } from '../errors.ts'
import { memberIdOf, type EtcdNode } from '../node.ts'
import type { Caller } from '../../../rpc/message-stream.ts'
import type { MethodHandler } from '../calls.ts'

interface MemberRequest {
  readonly ID: string
}

interface PeerUrlsRequest {
  readonly peerURLs: readonly string[]
}

const NO_CHANGE: MemberChangeRequest = Object.freeze({
  action: '',
  id: '',
  peerAddress: '',
  clientAddress: '',
  incarnation: 0,
  featureLevel: 0,
})

/**
 * The unary methods of `etcdserverpb.Cluster`.
 *
 * @param toEtcdMember converts a member to etcd's representation
 */
export function clusterMethods(
  node: EtcdNode,
  toEtcdMember: (member: MemberStatus) => object,
): Readonly<Record<string, MethodHandler>> {
  const { members: atLeader } = node.deps.atLeader
  const members = async (caller: Caller): Promise<readonly MemberStatus[]> =>
    (await node.store.call({ ...atLeader, kind: 'read' }, { changes: [], force: false }, caller)).members

  async function change(
    change: Partial<MemberChangeRequest>,
    caller: Caller,
  ): Promise<readonly MemberStatus[]> {
    const changes = [{ ...NO_CHANGE, ...change }]
    return (await node.store.call(atLeader, { changes, force: false }, caller)).members
  }

  async function changeExisting(
    { ID }: MemberRequest,
    action: MemberAction,
    caller: Caller,
    fields: Partial<MemberChangeRequest> = {},
  ): Promise<object> {
    await node.check(caller, ADMIN_ONLY)
    const existing = await members(caller)
    const member = existing.find(({ id }) => memberIdOf(id) === ID)
    if (member === undefined) throw errors.memberNotFound
    if (action === 'voter' && member.voter) throw errors.notLearner
    if (action === 'remove' && existing.length === 1) throw errors.notEnoughStarted
    const after = await change({ action, id: member.id, ...fields }, caller)
    return { header: node.header(0), members: after.map(toEtcdMember) }
  }

  return {
    async MemberList({ linearizable }: { readonly linearizable: boolean }, caller) {
      await node.check(caller)
      const list = linearizable ? await members(caller) : node.replica.memberChanges.list()
      return { header: node.header(0), members: list.map(toEtcdMember) }
    },
    // Only reserves a place. The node that joins with this address takes it, and is promoted once it has caught up.
    async MemberAdd({ peerURLs, isLearner }: PeerUrlsRequest & { readonly isLearner: boolean }, caller) {
      const peerAddress = parsePeerAddress(peerURLs)
      if ((await members(caller)).some((member) => member.peerAddress === peerAddress))
        throw errors.peerUrlExists
      const id = peerAddress.replaceAll(/[^A-Za-z0-9.]+/g, '-').replace(/^-/, '')
      const after = await change({ action: 'learner', id, peerAddress }, caller)
      const member = { ID: memberIdOf(id), peerURLs, isLearner }
      return { header: node.header(0), member, members: after.map(toEtcdMember) }
    },
    MemberRemove: (request: MemberRequest, caller) => changeExisting(request, 'remove', caller),
    MemberPromote: (request: MemberRequest, caller) => changeExisting(request, 'voter', caller),
    async MemberUpdate({ ID, peerURLs }: MemberRequest & PeerUrlsRequest, caller) {
      return changeExisting({ ID }, 'update', caller, { peerAddress: parsePeerAddress(peerURLs) })
    },
  }
}

/** Returns the `host:port` of the first URL, since a node has only one. Throws EtcdError if it is invalid. */
function parsePeerAddress([url = '']: readonly string[]): string {
  const address = /^https?:\/\/([^/]+:\d+)\/?$/.exec(url)?.[1]
  if (address === undefined) throw errors.badUrls
  return address
}
