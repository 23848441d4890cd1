import { InvalidArgumentError } from '../../common/errors.ts'
import { ADMIN_ONLY } from '../../kv/access/permissions.ts'
import { loadAmong } from '../../health/activity.ts'
import { groupConnections } from '../../health/client-groups.ts'
import type { ClientInfo } from '../../wire/admin/clients.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import type { ConsoleDeps, Methods, Unchecked } from '../method.ts'
import { type ClientsApi, type ClientsQuery, LOAD_COLUMNS, MAX_CLIENT_ROWS, OTHER_COLUMNS } from './types.ts'

/** The number of clients to fetch when the wanted ones need not be among the busiest. */
const MAX_SEARCHED_CLIENTS = 10_000

/** Even a short list is chosen from this many connections, so that its sums include the idle ones. */
const MIN_FETCHED = 1000

const MAX_CONNECTIONS_PER_ROW = 20

const MAX_FILTER_LENGTH = 1000

/** Returns the API methods for the Clients page. The directory checks the caller's permissions. */
export function clientMethods({
  clients: directory,
  replica,
}: Pick<ConsoleDeps, 'clients'> & {
  readonly replica: Pick<ConsoleDeps['replica'], 'accessControl'>
}): Methods<keyof ClientsApi> {
  return {
    async clients(request, caller) {
      const { filter, sort, reverse, limit } = parseQuery(request)
      const words = filter.toLowerCase().match(/\S+/g) ?? []
      const isLoad = sort === 'load' || LOAD_COLUMNS.some((column) => column === sort)
      // The directory ranks clients by the sum of both directions.
      const isRanked = isLoad && sort !== 'bytesInPerSecond' && sort !== 'bytesOutPerSecond'
      const wantsBusiest = isRanked && !reverse && words.length === 0
      // The directory divides its limit among the load columns.
      const report = await directory.report(
        { limit: wantsBusiest ? Math.max(MIN_FETCHED, limit * LOAD_COLUMNS.length) : MAX_SEARCHED_CLIENTS },
        caller.user,
      )
      const direction = isLoad === reverse ? 1 : -1
      const valueOf = sort === 'load' ? loadAmong(report.clients) : (client: ClientInfo) => client[sort]
      const all = groupConnections(report.clients)
      const total = all.length + report.totalClients - report.clients.length
      const isMatch = (connection: ClientInfo): boolean => words.every((word) => matches(connection, word))
      const matching = (words.length === 0 ? all : groupConnections(report.clients.filter(isMatch)))
        // The id keeps idle clients from changing places on every refresh.
        .sort((a, b) => direction * compare(valueOf(a), valueOf(b)) || compare(a.id, b.id))
      const { accessControl } = replica
      const seesAll = accessControl.refusalOf(caller.user, ADMIN_ONLY) === undefined
      return {
        clients: matching.slice(0, limit).map(({ connections, ...client }) => ({
          ...client,
          connections: connections.slice(0, MAX_CONNECTIONS_PER_ROW),
          connectionCount: connections.length,
        })),
        matching: words.length === 0 ? total : matching.length,
        total,
        isPartial: total > all.length,
        hotKeys: report.hotKeys.map(withKeyString),
        hotPrefixes: report.hotPrefixes.map(withKeyString),
        slowRequests: report.slowRequests.map(withKeyString),
        missingNodes: report.missingNodes,
        mayKill: accessControl.enabled ? seesAll : caller.isLocal === true,
        seesAll,
      }
    },

    async killClient({ id }, caller) {
      if (typeof id !== 'string') throw new InvalidArgumentError('"id" must be a string')
      return { killed: await directory.kill(id, caller, caller.user) }
    },
  }
}

function parseQuery({ filter, sort, reverse, limit }: Unchecked<ClientsQuery>): ClientsQuery {
  const columns = [...LOAD_COLUMNS, ...OTHER_COLUMNS, 'load' as const]
  const column = columns.find((each) => each === sort)
  if (column === undefined) throw new InvalidArgumentError(`"sort" must be one of: ${columns.join(', ')}`)
  if (typeof filter !== 'string' || filter.length > MAX_FILTER_LENGTH)
    throw new InvalidArgumentError(`"filter" must be a string of at most ${MAX_FILTER_LENGTH} characters`)
  if (typeof limit !== 'number' || !Number.isInteger(limit) || limit < 1 || limit > MAX_CLIENT_ROWS)
    throw new InvalidArgumentError(`"limit" must be an integer from 1 to ${MAX_CLIENT_ROWS}`)
  return { filter, sort: column, reverse: reverse === true, limit }
}

function matches({ id, node, name, address, user, api }: ClientInfo, word: string): boolean {
  return (
    [id, node].some((text) => text.toLowerCase() === word) ||
    [name, address, user, api].some((text) => text.toLowerCase().includes(word))
  )
}

function compare(a: string | number, b: string | number): number {
  return a < b ? -1 : a > b ? 1 : 0
}

function withKeyString<Row extends { readonly key: Uint8Array }>(
  row: Row,
): Omit<Row, 'key'> & { key: string } {
  return { ...row, key: keyString(row.key) }
}
