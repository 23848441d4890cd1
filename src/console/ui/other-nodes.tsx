import type { NodeAddress, Session } from '../api.ts'
import { hrefOnNode } from './route.ts'

/** Returns a node's address as seen from this browser, if it is known. */
export function addressOf(id: string, { addresses }: Session): string | undefined {
  return addresses?.find((each) => each.id === id)?.address
}

/** Says where to go when the page's own address does not respond. It links only to nodes that were last seen up. */
export function OtherNodes({
  session,
  wasUp = ({ connected }) => connected,
}: {
  readonly session: Session
  readonly wasUp?: (node: NodeAddress) => boolean
}) {
  const { node, addresses } = session
  if (addresses?.length === 0)
    return (
      <>
        The cluster may still be serving. Check any tunnel or load balancer that leads to it, or open another
        node's console the way you opened this one.
      </>
    )
  const others = addresses?.filter((each) => each.id !== node && wasUp(each)) ?? []
  if (others.length === 0) return null
  return (
    <span class="app-other-nodes">
      Or open the console on another node (if you use a tunnel, forward its port first):
      {others.map(({ id, address }) => (
        <a href={hrefOnNode(address, session)} title={address}>
          {id}
        </a>
      ))}
    </span>
  )
}
