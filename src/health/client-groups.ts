import type { ClientInfo } from '../wire/admin/clients.ts'
import { loadAmong } from './activity.ts'

/** The sum of a client's connections, with the id of the first. */
export interface ClientGroup extends ClientInfo {
  /** Open ones first, and then by load. */
  readonly connections: readonly ClientInfo[]
}

/**
 * Sums the connections that have the same IP address, user and name. The library connects to several nodes, and
 * separately for watches, and a browser opens up to six connections.
 */
export function groupConnections(connections: readonly ClientInfo[]): ClientGroup[] {
  const load = loadAmong(connections)
  const sorted = connections.toSorted((a, b) => Number(a.closed) - Number(b.closed) || load(b) - load(a))
  const groups = new Map<string, ClientInfo[]>()
  for (const connection of sorted) {
    const key = JSON.stringify([withoutPort(connection.address), connection.user, connection.name])
    if (groups.get(key)?.push(connection) === undefined) groups.set(key, [connection])
  }
  return [...groups.values()].map(groupOf)
}

export function groupOf(connections: readonly ClientInfo[]): ClientGroup {
  const first = connections[0]!
  if (connections.length === 1) return { ...first, connections }
  const sum = (valueOf: (connection: ClientInfo) => number): number =>
    connections.reduce((total, connection) => total + valueOf(connection), 0)
  return {
    ...first,
    connections,
    address: withoutPort(first.address),
    node: [...new Set(connections.map(({ node }) => node))].sort().join(', '),
    ageMs: Math.max(...connections.map(({ ageMs }) => ageMs)),
    watches: sum((each) => each.watches),
    leases: sum((each) => each.leases),
    requests: sum((each) => each.requests),
    requestsPerSecond: sum((each) => each.requestsPerSecond),
    refusedPerSecond: sum((each) => each.refusedPerSecond ?? 0) || undefined,
    bytesInPerSecond: sum((each) => each.bytesInPerSecond),
    bytesOutPerSecond: sum((each) => each.bytesOutPerSecond),
    costMicrosPerSecond: sum((each) => each.costMicrosPerSecond),
  }
}

export function withoutPort(address: string): string {
  return address.replace(/^(\[.*\]|[^:]*):\d+$/, '$1')
}
