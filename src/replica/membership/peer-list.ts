import { WrongDirectoryError } from '../../common/errors.ts'
import type { NodeId } from '../../raft/types.ts'
import type { DataDirectory } from '../../storage/data-directory.ts'

/**
 * Checks a founder's `--peers` against its data directory. Once the cluster exists, the list only supplies addresses.
 * So it may name any node that is or was a member, and needs only the founders that still are, whose addresses the
 * cluster may never have recorded.
 *
 * @param members the current members
 * @throws WrongDirectoryError
 */
export function checkPeerList(
  listed: readonly NodeId[],
  directory: Pick<DataDirectory, 'identity' | 'path' | 'peerIncarnations'>,
  members: readonly NodeId[],
): void {
  const { alone, clusterName, joined, members: founders } = directory.identity
  if (joined !== undefined || alone) return
  const known = [...founders, ...members, ...directory.peerIncarnations().keys()]
  const strangers = listed.filter((id) => !known.includes(id)).join(', ')
  const missing = founders.filter((id) => members.includes(id) && !listed.includes(id)).join(', ')
  const cluster = `${directory.path} belongs to cluster "${clusterName}" of ${members.toSorted().join(', ')}`
  if (strangers !== '') {
    throw new WrongDirectoryError(
      `${cluster}, but --peers also lists ${strangers}. Start this node with its previous --peers. ` +
        "To add a node, start it with an empty data directory and --join with this node's client address.",
    )
  }
  if (missing !== '') {
    throw new WrongDirectoryError(
      `${cluster}, but --peers lacks ${missing}. Start this node with its previous --peers. ` +
        'To remove a node, see `balsa help members`. If a majority is lost, see `balsa help recover`.',
    )
  }
}
