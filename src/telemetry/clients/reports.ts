import type { AccessControl } from '../../kv/access/access-control.ts'
import { rangeOf } from '../../kv/access/permissions.ts'
import type { NodeId } from '../../raft/types.ts'
import type { ClientAccount } from '../../rpc/client-accounts.ts'
import type { ClientInfo, ClientsReport, HotKey, HotKeyClient } from '../../wire/admin/clients.ts'
import { prefixEnd } from '../../wire/keys/range.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import { type ClientActivity, clientId, MAX_SLOW_REQUESTS } from './client-activity.ts'
import { MAX_KEY_BYTES } from './key-uses.ts'
import { BYTES_PER_REQUEST } from './sketch.ts'

const DEFAULT_CLIENTS = 1000
const MAX_CLIENTS = 10_000
const MAX_HOT_KEYS = 50
const MAX_CLIENTS_PER_KEY = 5

/** A report that is cut short keeps the top clients by each of these. */
const MEASURES: readonly ((client: ClientInfo) => number)[] = [
  (client) => client.costMicrosPerSecond,
  (client) => client.requestsPerSecond,
  (client) => client.bytesInPerSecond + client.bytesOutPerSecond,
  (client) => client.watches,
  (client) => client.leases,
]

export interface NodeClients {
  readonly node: NodeId
  readonly now: number
  readonly accounts: readonly ClientAccount[]
  readonly activity: ClientActivity
  /** The number of watches by connection number. */
  readonly watches: ReadonlyMap<unknown, number>
}

/** Everything that one node knows, in no order and without limits. */
export function nodeReport({ node, now, accounts, activity, watches }: NodeClients): ClientsReport {
  const identityOf = (account: ClientAccount): Pick<ClientInfo, 'id' | 'address' | 'user' | 'name'> => {
    const { address, user, name } = account
    return { id: clientId(node, account), address, user, name }
  }
  const clients = accounts.map((account): ClientInfo => {
    const { requests, refused, bytesIn, bytesOut, costMs } = account.rates(now)
    return {
      ...identityOf(account),
      node,
      api: account.api,
      ageMs: Math.round(now - account.openedAt),
      watches: watches.get(account.number) ?? 0,
      leases: activity.leasesOf(account),
      requests: account.requests,
      requestsPerSecond: Math.ceil(requests),
      bytesInPerSecond: Math.ceil(bytesIn),
      bytesOutPerSecond: Math.ceil(bytesOut),
      costMicrosPerSecond: Math.max(0, Math.ceil(1000 * costMs)),
      closed: account.socket === undefined,
      ...(refused > 0 && { refusedPerSecond: Math.ceil(refused) }),
    }
  })
  const hot = (kind: 'keys' | 'prefixes'): HotKey[] => {
    const { tallies, seconds } = activity.hotKeys.recent(kind, now)
    return tallies.map(([key, { reads, writes, lists, bytes, clients: users }]) => ({
      key: Buffer.from(key.slice(0, MAX_KEY_BYTES), 'latin1'),
      truncated: key.length > MAX_KEY_BYTES,
      readsPerSecond: reads / seconds,
      writesPerSecond: writes / seconds,
      listsPerSecond: lists / seconds,
      bytesPerSecond: bytes / seconds,
      clients: users.map((client) => {
        const account = client.account.group ?? client.account
        // These are compared with the client's total rate, so they must not cover the time before it started either.
        const activeSeconds = Math.min(seconds, account.windowSeconds(now))
        return {
          ...identityOf(account),
          requestsPerSecond: client.requests / activeSeconds,
          writesPerSecond: client.writes / activeSeconds,
          listsPerSecond: client.lists / activeSeconds,
          bytesPerSecond: client.bytes / activeSeconds,
        }
      }),
    }))
  }
  return {
    clients,
    totalClients: clients.length,
    hotKeys: hot('keys'),
    hotPrefixes: hot('prefixes'),
    slowRequests: activity.slowRequests,
    missingNodes: [],
  }
}

/** Leaves only the clients of a user without the root role, and the keys that the user may read. */
export function restrictReport(
  report: ClientsReport,
  user: string,
  accessControl: AccessControl,
): ClientsReport {
  const readable = accessControl.permittedKeys(user, 'read')
  const mayRead = (key: Uint8Array, isPrefix: boolean): boolean =>
    readable?.covers(isPrefix ? { from: key, to: prefixEnd(key) } : rangeOf(key)) === true
  const own = <Item extends { readonly user: string }>(items: readonly Item[]): Item[] =>
    items.filter((item) => item.user === user)
  const hot = (all: readonly HotKey[], isPrefix: boolean): HotKey[] =>
    all
      .filter(({ key, truncated }) => mayRead(key, isPrefix || truncated))
      .map((each) => ({ ...each, clients: own(each.clients) }))
  const clients = own(report.clients)
  return {
    clients,
    totalClients: report.totalClients - (report.clients.length - clients.length),
    hotKeys: hot(report.hotKeys, false),
    hotPrefixes: hot(report.hotPrefixes, true),
    slowRequests: own(report.slowRequests).map((slow) =>
      mayRead(slow.key, slow.truncated) ? slow : { ...slow, key: new Uint8Array(0), truncated: false },
    ),
    missingNodes: report.missingNodes,
  }
}

/** Combines reports into one that is sorted, rounded and within the limits. For `limit`, see `ClientsRequest`. */
export function mergeReports(reports: readonly ClientsReport[], limit: number): ClientsReport {
  const clients = reports.flatMap((report) => report.clients)
  const byAddress = new Map(clients.map((client) => [client.address, client]))
  const slowRequests = reports
    .flatMap((report) => report.slowRequests)
    .sort((a, b) => b.atMs - a.atMs)
    .slice(0, MAX_SLOW_REQUESTS)
    .map((slow) => {
      // The leader knows only the address of a client whose stream is relayed to it.
      const client = slow.client === '' ? byAddress.get(slow.address) : undefined
      return client === undefined ? slow : { ...slow, client: client.id, name: client.name }
    })
  return {
    clients: topClients(clients, Math.min(limit || DEFAULT_CLIENTS, MAX_CLIENTS)),
    totalClients: sum(reports, (report) => report.totalClients),
    hotKeys: mergeHotKeys(reports.flatMap((report) => report.hotKeys)),
    hotPrefixes: mergeHotKeys(reports.flatMap((report) => report.hotPrefixes)),
    slowRequests,
    missingNodes: reports.flatMap((report) => report.missingNodes),
  }
}

function topClients(clients: readonly ClientInfo[], limit: number): ClientInfo[] {
  if (clients.length <= limit) return descending(clients, MEASURES[0]!)
  // Only the first ranking has clients at zero, which fill the remaining places.
  const rankings = MEASURES.map((measure, i) =>
    descending(i === 0 ? clients : clients.filter((client) => measure(client) > 0), measure),
  )
  const chosen = new Set<ClientInfo>()
  for (let place = 0; chosen.size < limit; place++)
    for (const { [place]: client } of rankings)
      if (client !== undefined && chosen.size < limit) chosen.add(client)
  return descending([...chosen], MEASURES[0]!)
}

function mergeHotKeys(all: readonly HotKey[]): HotKey[] {
  const merged = groupBy(all, ({ key, truncated }) => `${Number(truncated)}${keyString(key)}`).map(
    (parts): HotKey => ({
      ...parts[0]!,
      readsPerSecond: sum(parts, (part) => part.readsPerSecond),
      writesPerSecond: sum(parts, (part) => part.writesPerSecond),
      listsPerSecond: sum(parts, (part) => part.listsPerSecond),
      bytesPerSecond: sum(parts, (part) => part.bytesPerSecond),
      clients: mergeClients(parts.flatMap((part) => part.clients)),
    }),
  )
  const loadOf = (hot: HotKey): number =>
    hot.readsPerSecond + hot.writesPerSecond + hot.bytesPerSecond / BYTES_PER_REQUEST
  return descending(merged, loadOf).slice(0, MAX_HOT_KEYS)
}

function mergeClients(all: readonly HotKeyClient[]): HotKeyClient[] {
  const loadOf = ({ requestsPerSecond, bytesPerSecond = 0 }: HotKeyClient): number =>
    requestsPerSecond + bytesPerSecond / BYTES_PER_REQUEST
  const merged = groupBy(all, ({ id }) => id).map((parts) => ({
    ...parts[0]!,
    requestsPerSecond: sum(parts, (part) => part.requestsPerSecond),
    bytesPerSecond: sum(parts, (part) => part.bytesPerSecond ?? 0) || undefined,
    writesPerSecond: sum(parts, (part) => part.writesPerSecond ?? 0) || undefined,
    listsPerSecond: sum(parts, (part) => part.listsPerSecond ?? 0) || undefined,
  }))
  return descending(merged, loadOf).slice(0, MAX_CLIENTS_PER_KEY)
}

/** Rounded up, so that any activity is visible. */
function sum<Item>(items: readonly Item[], valueOf: (item: Item) => number): number {
  return Math.ceil(items.reduce((total, item) => total + valueOf(item), 0))
}

function descending<Item>(items: readonly Item[], valueOf: (item: Item) => number): Item[] {
  return items.toSorted((a, b) => valueOf(b) - valueOf(a))
}

function groupBy<Item>(items: readonly Item[], keyOf: (item: Item) => string): Item[][] {
  return [...Map.groupBy(items, keyOf).values()]
}
