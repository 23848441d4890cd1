import type {
  ClientInfo,
  ClientsReport,
  HotKey,
  HotKeyClient,
  SlowRequest,
} from '../../client/admin/client-report.ts'
import { formatBytes, formatCount, formatDuration } from '../../common/format.ts'
import { formatMetric, loadAmong } from '../../health/activity.ts'
import { type ClientGroup, groupConnections, groupOf, withoutPort } from '../../health/client-groups.ts'
import { fitColumns, type FittedColumn } from './columns.ts'
import { escapeLine } from './escape.ts'
import { type Colors, wrap } from './terminal.ts'
import { display, jsonKey } from '../input/values.ts'

/** A part of the report, as `balsa clients` and `balsa top` show it. */
export interface View {
  readonly json: object
  /** All text in the lines is escaped. */
  lines(width: number, paint: Colors): string[]
}

const MEASURES = Object.freeze({
  cost: (client) => client.costMicrosPerSecond,
  requests: (client) => client.requestsPerSecond,
  bytes: (client) => client.bytesInPerSecond + client.bytesOutPerSecond,
  watches: (client) => client.watches,
  leases: (client) => client.leases,
} satisfies Record<string, (client: ClientInfo) => number>)

export type ClientOrder = 'load' | keyof typeof MEASURES

export const CLIENT_ORDERS = ['load', ...Object.keys(MEASURES)] as readonly ClientOrder[]

/** Below this width, addresses are shown without their ports. */
const MIN_WIDTH_FOR_PORTS = 100

/** The first `limit` clients in this order, with what each mostly does. The JSON always lists connections. */
export function clientsView(
  report: ClientsReport,
  order: ClientOrder,
  limit: number,
  unit: 'client' | 'connection' = 'client',
): View {
  const { totalClients, missingNodes } = report
  const json = sortClients(report.clients, order)
    .slice(0, limit)
    .map((connection) => {
      const mostly = mainActivity(groupOf([connection]), report)
      return {
        ...connection,
        mostly: mostly ? { action: mostly.action, ...jsonKeyOf(mostly.hot), prefix: mostly.isPrefix } : null,
      }
    })
  return {
    json: { clients: json, totalClients, missingNodes },
    lines(width, paint) {
      const all =
        unit === 'client' ? groupConnections(report.clients) : report.clients.map((each) => groupOf([each]))
      const clients = sortClients(all, order).slice(0, limit)
      const { text, number } = columnsFor(clients)
      const rankFor = (measure: ClientOrder, rank: number) => (order === measure ? 0 : rank)
      const columns = [
        text('id', ({ id, closed }) => (closed ? 'closed' : id), 0),
        text('name', ({ name }) => name, 0, 18),
        ...(clients.some(({ user }) => user) ? [text('user', ({ user }) => user, 2, 10)] : []),
        text('address', ({ address }) => formatAddress(address, width), 2),
        ...(clients.some(({ connections }) => connections.length > 1)
          ? [number('conns', ({ connections }) => formatCount(connections.length), 3)]
          : []),
        text('api', ({ api }) => api, 6),
        number('age', ({ ageMs, closed }) => (closed ? '' : formatAge(ageMs)), 6),
        number('watches', ({ watches }) => formatCount(watches), rankFor('watches', 5)),
        number('leases', ({ leases }) => formatCount(leases), rankFor('leases', 5)),
        number('req/s', ({ requestsPerSecond }) => formatCount(requestsPerSecond), 0),
        ...(clients.some(({ refusedPerSecond }) => refusedPerSecond)
          ? [number('refused/s', ({ refusedPerSecond = 0 }) => formatCount(refusedPerSecond), 0)]
          : []),
        number('in/s', ({ bytesInPerSecond }) => formatBytes(bytesInPerSecond), rankFor('bytes', 4)),
        number('out/s', ({ bytesOutPerSecond }) => formatBytes(bytesOutPerSecond), rankFor('bytes', 3)),
        number('cost', (client) => formatMetric('millicores', client.costMicrosPerSecond / 1000), 0),
        text('mostly', (client) => describeActivity(client, mainActivity(client, report)), 1, 20),
      ]
      const total = all.length + totalClients - report.clients.length
      // The connections that the report leaves out may belong to any client.
      const bound = unit === 'client' && total > all.length ? 'up to ' : ''
      const count = `${bound}${formatCount(total)} ${unit}${total === 1 ? '' : 's'}`
      const shown = clients.length < total ? `Top ${formatCount(clients.length)} of ${count}` : count
      const summary = `${shown}, by ${order}. Cost is the share of one node's time.`
      return page(report, clients.length > 0 ? summary : 'No clients.', columns, width, paint)
    },
  }
}

function sortClients<Client extends ClientInfo>(clients: readonly Client[], order: ClientOrder): Client[] {
  const { bytes } = MEASURES
  const load = loadAmong(clients)
  const measure = order === 'load' ? load : MEASURES[order]
  return clients.toSorted((a, b) => measure(b) - measure(a) || load(b) - load(a) || bytes(b) - bytes(a))
}

interface Activity {
  readonly action: 'lists' | 'reads' | 'writes'
  readonly hot: HotKey
  readonly isPrefix: boolean
}

/** The hot key, or else the hot prefix, that receives at least half of a client's requests. */
function mainActivity(client: ClientGroup, { hotKeys, hotPrefixes }: ClientsReport): Activity | undefined {
  const ids = new Set(client.connections.map(({ id }) => id))
  for (const candidates of [hotKeys, hotPrefixes]) {
    const [top] = candidates
      .map((hot) => ({ hot, parts: hot.clients.filter(({ id }) => ids.has(id)) }))
      .filter(({ parts }) => parts.length > 0)
      .sort((a, b) => requestsOf(b.parts) - requestsOf(a.parts))
    if (top !== undefined && requestsOf(top.parts) >= client.requestsPerSecond / 2)
      return { action: actionOf(top.parts), hot: top.hot, isPrefix: candidates === hotPrefixes }
  }
  return undefined
}

/** Only the first page of a list counts as one, so a list outweighs the reads that come with it. */
function actionOf(parts: readonly HotKeyClient[]): Activity['action'] {
  const writes = parts.reduce((sum, { writesPerSecond = 0 }) => sum + writesPerSecond, 0)
  if (writes >= requestsOf(parts) / 2) return 'writes'
  return parts.some(({ listsPerSecond = 0 }) => listsPerSecond > 0) ? 'lists' : 'reads'
}

function requestsOf(parts: readonly HotKeyClient[]): number {
  return parts.reduce((sum, { requestsPerSecond }) => sum + requestsPerSecond, 0)
}

function describeActivity({ requestsPerSecond, watches }: ClientInfo, mostly: Activity | undefined): string {
  if (mostly) return `${mostly.action} ${formatKey(mostly.hot)}`
  if (requestsPerSecond > 0) return ''
  return watches > 0 ? 'watches' : 'idle'
}

/** The first `limit` hot keys or prefixes, with the clients behind them. */
export function hotKeysView(report: ClientsReport, kind: 'key' | 'prefix', limit: number): View {
  const isPrefix = kind === 'prefix'
  const field = isPrefix ? 'hotPrefixes' : 'hotKeys'
  const keys = report[field].slice(0, limit)
  return {
    json: { [field]: keys.map((hot) => ({ ...hot, ...jsonKeyOf(hot) })), missingNodes: report.missingNodes },
    lines(width, paint) {
      const { text, number } = columnsFor(keys)
      const columns = [
        text(kind, (hot) => formatKey(hot), 0, 20),
        number('reads/s', ({ readsPerSecond }) => formatCount(readsPerSecond), 0),
        ...(isPrefix ? [number('lists/s', ({ listsPerSecond }) => formatCount(listsPerSecond), 0)] : []),
        number('writes/s', ({ writesPerSecond }) => formatCount(writesPerSecond), 0),
        number('bytes/s', ({ bytesPerSecond }) => formatBytes(bytesPerSecond), 2),
        text('top client', ({ clients: [top] }) => (top ? top.name || top.address : ''), 1, 16),
        text('id', ({ clients: [top] }) => top?.id ?? '', 3),
      ]
      const plural = isPrefix ? 'prefixes' : 'keys'
      const summary =
        keys.length > 0 ? `The busiest ${plural}, estimated from samples.` : `No busy ${plural}.`
      return page(report, summary, columns, width, paint)
    },
  }
}

/** The newest `limit` slow requests. */
export function slowRequestsView(report: ClientsReport, limit: number): View {
  const requests = report.slowRequests.slice(0, limit)
  const slowRequests = requests.map((request) => ({ ...request, ...jsonKeyOf(request) }))
  return {
    json: { slowRequests, missingNodes: report.missingNodes },
    lines(width, paint) {
      const { text, number } = columnsFor(requests)
      const now = Date.now()
      const columns = [
        number('ago', ({ atMs }) => formatAge(now - atMs), 0),
        number('took', ({ micros }) => formatMetric('requestP99Micros', micros), 0),
        text('method', ({ method }) => method, 0),
        text('key', (request) => formatKey(request), 0, 14),
        text('client', ({ name, address }) => name || address, 0, 14),
        text('id', ({ client, node }) => client || node, 3),
        ...(requests.some(({ user }) => user) ? [text('user', ({ user }) => user, 4, 10)] : []),
        text('address', ({ address }) => formatAddress(address, width), 4),
        text('mostly in', longestStage, 2),
        ...(requests.some(({ error }) => error) ? [text('error', ({ error }) => error, 1, 12)] : []),
      ]
      const summary = requests.length > 0 ? 'Recent slow requests, newest first.' : 'No recent slow requests.'
      return page(report, summary, columns, width, paint)
    },
  }
}

function longestStage({ stages }: SlowRequest): string {
  return stages.toSorted((a, b) => b.micros - a.micros)[0]?.name ?? ''
}

/** Missing nodes come before the table, where a short screen does not cut them off. */
function page(
  { missingNodes }: ClientsReport,
  summary: string,
  columns: readonly FittedColumn[],
  width: number,
  paint: Colors,
): string[] {
  const warnings = missingNodes.map(({ node, reason }) => `${node} is not included: ${reason}`)
  return [
    ...wrap(summary, width).map((line) => paint.strong(line)),
    ...warnings.flatMap((text) => wrap(escapeLine(text), width)).map((line) => paint.bad(line)),
    ...(columns[0]!.cells.length > 0 ? ['', ...fitColumns(columns, width, paint)] : []),
  ]
}

function columnsFor<Row>(rows: readonly Row[]) {
  const text = (
    title: string,
    cellOf: (row: Row) => string,
    rank: number,
    minWidth = Infinity,
  ): FittedColumn => ({
    title,
    cells: rows.map((row) => cellOf(row) || '-'),
    rank,
    minWidth,
  })
  const number = (title: string, cellOf: (row: Row) => string, rank: number): FittedColumn => ({
    ...text(title, cellOf, rank),
    isNumeric: true,
  })
  return { text, number }
}

type ReportedKey = Pick<HotKey, 'key' | 'truncated'>

function formatKey({ key, truncated }: ReportedKey): string {
  // Truncation may have split a character.
  const text = truncated ? display(withoutLastCharacter(key), 'utf8') : display(key, 'utf8')
  return `${text}${truncated ? '…' : ''}`
}

function withoutLastCharacter(key: Uint8Array): Uint8Array {
  const start = key.findLastIndex((byte) => (byte & 0xc0) !== 0x80)
  return start >= 0 && key[start]! >= 0xc0 ? key.subarray(0, start) : key
}

function jsonKeyOf({ key, truncated }: ReportedKey): object {
  return { ...jsonKey(key, 'utf8'), truncated }
}

function formatAddress(address: string, width: number): string {
  return width < MIN_WIDTH_FOR_PORTS ? withoutPort(address) : address
}

function formatAge(ms: number): string {
  return ms < 1000 ? '0s' : formatDuration(ms - (ms % 1000))
}
