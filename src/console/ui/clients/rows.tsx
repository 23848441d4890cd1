import { useState } from 'preact/hooks'
import { formatCount } from '../../../common/format.ts'
import type { ClientInfo } from '../../../wire/admin/clients.ts'
import type { ClientRow } from '../../clients/types.ts'
import { Untrusted } from '../table.tsx'

/** A client, or one of the connections below an expanded client. */
export interface Row extends ClientInfo {
  readonly key: string
  readonly isNested?: boolean
  /** Set for a client with several connections. */
  readonly group?: { readonly label: string; readonly isExpanded: boolean; readonly toggle: () => void }
}

export function useRows(clients: readonly ClientRow[]): Row[] {
  const [expanded, setExpanded] = useState<readonly string[]>([])
  return clients.flatMap(({ connections, connectionCount, ...client }): Row[] => {
    if (connectionCount === 1) return [{ ...client, key: client.id }]
    const key = JSON.stringify([client.address, client.user, client.name])
    const isExpanded = expanded.includes(key)
    const toggle = (): void =>
      setExpanded(isExpanded ? expanded.filter((each) => each !== key) : [...expanded, key])
    const part = isExpanded && connections.length < connectionCount ? `busiest ${connections.length} of ` : ''
    const label = `${part}${formatCount(connectionCount)} connections`
    // Sorted by id, so that a Kill button does not move with the load.
    const nested = isExpanded ? connections.toSorted((a, b) => a.id.localeCompare(b.id)) : []
    return [
      { ...client, key, group: { label, isExpanded, toggle } },
      ...nested.map((connection) => ({ ...connection, key: connection.id, isNested: true })),
    ]
  })
}

export function ClientName({ client }: { readonly client: Row }) {
  const { id, name, address, api, closed, group, isNested } = client
  return (
    <div class={isNested ? 'table-nested' : undefined}>
      {!isNested && (
        <strong title={name}>
          <Untrusted
            text={api === 'console' && name.startsWith('Mozilla/') ? 'web browser' : name || 'unnamed'}
          />
        </strong>
      )}{' '}
      {closed && (
        <span class="badge" title="The sum of this client's recently closed connections">
          closed
        </span>
      )}
      <small>
        <Untrusted text={address} /> ·{' '}
        {group ? (
          <button class="link" aria-expanded={group.isExpanded} onClick={group.toggle}>
            {group.label}
          </button>
        ) : (
          id
        )}
        {api !== 'other' && ` · ${api}`}
      </small>
    </div>
  )
}
