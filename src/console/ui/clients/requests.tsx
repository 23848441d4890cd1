import { useState } from 'preact/hooks'
import { formatBytes, formatCount, formatDuration } from '../../../common/format.ts'
import type { HotKeyRow, SlowRequestRow } from '../../clients/types.ts'
import { MoreRows, ROW_STEPS } from '../live-list.tsx'
import { type Column, KeyLink, Table, Untrusted } from '../table.tsx'
import { localTime } from '../keys/when.tsx'

interface ListProps<Row> {
  readonly rows: readonly Row[]
  /** Filters the table of connections. */
  readonly find: (filter: string) => void
}

/** The busiest keys or prefixes, with the clients behind them. */
export function HotKeys({
  rows,
  find,
  isPrefix = false,
}: ListProps<HotKeyRow> & { readonly isPrefix?: boolean }) {
  const [limit, setLimit] = useState<number>(ROW_STEPS[0])
  const title = isPrefix ? 'Hot prefixes' : 'Hot keys'
  const lists: Column<HotKeyRow> = {
    title: 'Lists/s',
    kind: 'number',
    hint: 'Range reads, which also count as reads',
    cell: (row) => formatCount(row.listsPerSecond),
  }
  const columns: Column<HotKeyRow>[] = [
    {
      title: isPrefix ? 'Prefix' : 'Key',
      kind: 'main',
      cell: ({ key, truncated }) => <KeyLink name={key} isPrefix={isPrefix} isTruncated={truncated} />,
    },
    {
      title: 'Busiest client',
      kind: 'main',
      cell: ({ clients: [first] }) =>
        first && (
          <>
            <ClientLink {...first} find={find} />{' '}
            <span class="muted">{formatCount(first.requestsPerSecond)}/s</span>
          </>
        ),
    },
    ...(isPrefix ? [lists] : []),
    { title: 'Reads/s', kind: 'number', cell: (row) => formatCount(row.readsPerSecond) },
    { title: 'Writes/s', kind: 'number', cell: (row) => formatCount(row.writesPerSecond) },
    { title: 'Bytes/s', kind: 'number', cell: (row) => formatBytes(row.bytesPerSecond) },
  ]
  return (
    <section class="card">
      <header>
        <h2>{title}</h2>
        <span class="muted">estimated from samples</span>
      </header>
      <Table
        label={title}
        columns={columns}
        rows={rows.slice(0, limit)}
        keyOf={({ key, truncated }) => `${truncated} ${key}`}
        empty="None in the last few seconds."
      />
      <MoreRows {...{ limit, setLimit }} total={rows.length} />
    </section>
  )
}

/** The latest requests that exceeded the slow log's threshold. */
export function SlowRequests({ rows, find }: ListProps<SlowRequestRow>) {
  const [limit, setLimit] = useState<number>(ROW_STEPS[0])
  const columns: Column<SlowRequestRow>[] = [
    {
      title: 'Request',
      kind: 'main',
      cell: ({ method, key, truncated, error }) => (
        <>
          {/* It may be a key or the prefix of a range, and a prefix search finds both. */}
          {method} {key !== '' && <KeyLink name={key} isPrefix isTruncated={truncated} />}{' '}
          {error !== '' && <span class="badge bad">{error}</span>}
        </>
      ),
    },
    {
      title: 'Client',
      kind: 'main',
      cell: (row) => (
        <>
          <ClientLink {...row} id={row.client} find={find} />
          <small>
            <Untrusted text={[row.address, row.user, row.node].filter(Boolean).join(' · ')} />
          </small>
        </>
      ),
    },
    { title: 'Duration', kind: 'number', cell: ({ micros }) => formatDuration(micros / 1000) },
    {
      title: 'Longest stage',
      kind: 'number',
      cell({ stages }) {
        const [longest] = stages.toSorted((a, b) => b.micros - a.micros)
        return longest && `${longest.name} ${formatDuration(longest.micros / 1000)}`
      },
    },
    { title: 'Finished', kind: 'number', cell: ({ atMs }) => localTime(atMs) },
  ]
  return (
    <section class="card">
      <header>
        <h2>Slow requests</h2>
        <span class="muted">newest first</span>
      </header>
      <Table
        label="Slow requests"
        columns={columns}
        rows={rows.slice(0, limit)}
        keyOf={(_, index) => index}
        empty="No recent request was slow."
      />
      <MoreRows {...{ limit, setLimit }} total={rows.length} />
    </section>
  )
}

function ClientLink({
  id,
  name,
  address,
  find,
}: Readonly<Record<'id' | 'name' | 'address', string>> & Pick<ListProps<never>, 'find'>) {
  if (id === '') return <Untrusted text={name || address || '-'} />
  return (
    <button class="link" title={`Find ${id} among the connections`} onClick={() => find(id)}>
      <Untrusted text={name || address || id} />
    </button>
  )
}
