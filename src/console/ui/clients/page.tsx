import { useRef, useState } from 'preact/hooks'
import { formatBytes, formatCount, formatDuration } from '../../../common/format.ts'
import type { ClientInfo } from '../../../wire/admin/clients.ts'
import { type ClientColumn, type ClientsQuery, LOAD_COLUMNS } from '../../clients/types.ts'
import { call } from '../calls.ts'
import { ErrorNotice } from '../components.tsx'
import { Confirm, type DialogCallbacks } from '../keys/confirm.tsx'
import { MoreRows, ROW_STEPS, useLiveList } from '../live-list.tsx'
import type { PageProps } from '../route.ts'
import { type Column, Table, Untrusted } from '../table.tsx'
import { HotKeys, SlowRequests } from './requests.tsx'
import { ClientName, type Row, useRows } from './rows.tsx'

/** Together with the nodes' own averaging, this shows a new culprit within five seconds. */
const POLL_MS = 1000

/** A client that takes this much of a node's time is highlighted, in microseconds per second. */
const HIGH_COST = 100_000

/** The Clients page: who is connected, and what keeps the cluster busy. */
export function ClientsPage({ session }: PageProps) {
  const [filter, setFilter] = useState('')
  const [order, setOrder] = useState({ sort: 'load' as ClientsQuery['sort'], reverse: false })
  const [limit, setLimit] = useState<number>(ROW_STEPS[0])
  const [victim, setVictim] = useState<ClientInfo>()
  const [message, setMessage] = useState('')
  const search = useRef<HTMLInputElement>(null)
  const { data, error, resume, pauseButton } = useLiveList('clients', { filter, ...order, limit }, POLL_MS)
  const rows = useRows(data?.clients ?? [])

  const sortBy = (sort: ClientColumn): NonNullable<Column<Row>['sort']> => {
    const isDescending = LOAD_COLUMNS.some((column) => column === sort) !== order.reverse
    return {
      order: sort !== order.sort ? undefined : isDescending ? 'descending' : 'ascending',
      toggle: () => setOrder({ sort, reverse: sort === order.sort && !order.reverse }),
    }
  }
  const figure = (
    title: string,
    field: (typeof LOAD_COLUMNS)[number],
    format = formatCount,
  ): Column<Row> => ({
    title,
    kind: 'number',
    sort: sortBy(field),
    cell: (client) => format(client[field]),
  })
  const user: Column<Row> = {
    title: 'User',
    sort: sortBy('user'),
    cell: (client) => <Untrusted text={client.user || '-'} />,
  }
  const columns: Column<Row>[] = [
    { title: 'Client', kind: 'main', sort: sortBy('name'), cell: (client) => <ClientName client={client} /> },
    ...(session.access === 'open' ? [] : [user]),
    { title: 'Node', sort: sortBy('node'), cell: ({ node }) => node },
    {
      title: 'Cost',
      kind: 'number',
      hint: "The share of its node's time that the client's requests take",
      sort: sortBy('costMicrosPerSecond'),
      cell: ({ costMicrosPerSecond: cost }) => (
        <span class={cost >= HIGH_COST ? 'badge warn' : undefined}>{(cost / 10_000).toFixed(1)} %</span>
      ),
    },
    figure('Requests/s', 'requestsPerSecond'),
    figure('In/s', 'bytesInPerSecond', formatBytes),
    figure('Out/s', 'bytesOutPerSecond', formatBytes),
    figure('Watches', 'watches'),
    figure('Leases', 'leases'),
    { title: 'Age', kind: 'number', sort: sortBy('ageMs'), cell: ({ ageMs }) => formatDuration(ageMs) },
  ]
  if (data?.mayKill)
    columns.push({
      title: 'Action',
      kind: 'action',
      cell: (client) =>
        !client.closed &&
        !client.group && (
          <button aria-label={`Kill ${client.id}`} onClick={() => setVictim(client)}>
            Kill…
          </button>
        ),
    })
  const find = (text: string): void => {
    setFilter(text)
    search.current?.focus()
  }

  return (
    <div class="tables">
      <header class="page-head">
        <h1>Clients</h1>
        <span class="page-done" aria-live="polite">
          {message}
        </span>
        <input
          ref={search}
          type="search"
          aria-label="Filter clients"
          placeholder="Name, address, user or id"
          maxLength={200}
          value={filter}
          onInput={(event) => setFilter(event.currentTarget.value)}
        />
        {pauseButton}
      </header>
      <ErrorNotice error={error} />
      {data?.missingNodes.map(({ node, reason }) => (
        <p class="notice warn">
          The clients of {node} are missing: {reason}.
        </p>
      ))}
      {data && (
        <>
          <section class="card">
            <header>
              <h2>Connected clients</h2>
              <span class="muted">
                {filter.trim() !== '' && `${formatCount(data.matching)} of `}
                {data.isPartial && 'up to '}
                {formatCount(data.total)} {data.seesAll ? 'in the cluster' : 'with your user name'}
              </span>
            </header>
            <Table
              label="Clients"
              columns={columns}
              rows={rows}
              keyOf={({ key }) => key}
              empty={data.total === 0 ? 'No clients are connected.' : 'No client matches the filter.'}
            />
            <MoreRows {...{ limit, setLimit }} total={data.matching} />
          </section>
          <HotKeys rows={data.hotKeys} find={find} />
          <HotKeys rows={data.hotPrefixes} find={find} isPrefix />
          <SlowRequests rows={data.slowRequests} find={find} />
        </>
      )}
      {victim && (
        <KillClient
          client={victim}
          onClose={() => setVictim(undefined)}
          onDone={(text) => {
            setMessage(text)
            resume()
          }}
        />
      )}
    </div>
  )
}

function KillClient({ client, ...callbacks }: DialogCallbacks & { readonly client: ClientInfo }) {
  const { id } = client
  const run = async (): Promise<string> =>
    (await call('killClient', { id })).killed ? `Killed ${id}.` : `${id} had already disconnected.`
  return (
    <Confirm
      title={`Kill client ${id}`}
      action="Kill"
      isDestructive
      command={{ line: `balsa clients kill ${id}` }}
      run={run}
      {...callbacks}
    >
      <p>
        This closes the connection of{' '}
        <strong>
          <Untrusted text={client.name || 'an unnamed client'} />
        </strong>{' '}
        from <Untrusted text={client.address} />. Its requests in progress fail, although their writes may
        still be applied.
      </p>
      <p class="muted">Most clients reconnect by themselves. To slow one down, set a rate limit.</p>
    </Confirm>
  )
}
