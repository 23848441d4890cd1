import type { NodeAddress } from './api.ts'
import type { ConsoleDeps } from './method.ts'

/**
 * Returns the addresses at which a browser can reach the members, given the origin at which it reaches this node.
 * A set of addresses is trusted only if the browser uses this node's address from that set. Otherwise, it comes
 * through a tunnel, a proxy or an unlisted port, and the result is empty.
 */
export function addressesFor({ config, description, replica }: ConsoleDeps, origin: string): NodeAddress[] {
  if (!URL.canParse(origin)) return []
  const self = { id: config.id, clientAddress: description.clientAddress, connected: true }
  const members = [self, ...replica.view().peers]
  const advertised = new Map(members.map(({ id, clientAddress }) => [id, clientAddress]))
  const addresses = [config.consoleAddresses, advertised].find((each) =>
    isAt(new URL(origin), each?.get(self.id)),
  )
  return members.flatMap(({ id, connected }) => {
    const address = addresses?.get(id)
    return address ? [{ id, address, connected }] : []
  })
}

function isAt(page: URL, address = ''): boolean {
  const url = `${page.protocol}//${address}`
  return URL.canParse(url) && hostOf(new URL(url)) === hostOf(page)
}

function hostOf({ hostname, port }: URL): string {
  return `${['127.0.0.1', '[::1]'].includes(hostname) ? 'localhost' : hostname}:${port}`
}
