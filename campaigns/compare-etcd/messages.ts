import type { Fields } from './requests.ts'

const BYTES_FIELDS = new Set(['key', 'range_end', 'value', 'keys'])
/** Fields that identify the responder and its term. */
const CLUSTER_SPECIFIC = new Set(['cluster_id', 'member_id', 'raft_term'])

/** Converts a request's bytes fields to the form that the client expects. */
export function withBytes(fields: Fields): Fields {
  return mapFields(fields, (name, value) =>
    BYTES_FIELDS.has(name) && typeof value === 'string'
      ? Buffer.from(value, 'latin1').toString('base64')
      : value,
  )
}

/** Converts a response's bytes fields to text, and drops fields that depend on the cluster or the time. */
export function comparable(method: string, response: object): Fields {
  const fields = mapFields(response as Fields, (name, value) => {
    if (CLUSTER_SPECIFIC.has(name)) return undefined
    return BYTES_FIELDS.has(name) && typeof value === 'string'
      ? Buffer.from(value, 'base64').toString('latin1')
      : value
  })
  // Leases are sorted by expiry, but Balsa does not distinguish those granted at nearly the same time.
  if (method === 'Lease.LeaseLeases' && Array.isArray(fields.leases))
    return { ...fields, leases: fields.leases.map(formatMessage).toSorted() }
  if (method !== 'Lease.LeaseTimeToLive') return fields
  // The TTL may tick down between the two responses, and etcd returns the keys in random order.
  const {
    TTL: left,
    keys = [],
    ...rest
  } = fields as { readonly TTL: string; readonly keys?: readonly string[] }
  return { ...rest, isThere: left !== '-1', keys: keys.toSorted() }
}

/** Maps every field that is not a message. Returning undefined drops the field. */
function mapFields(fields: Fields, change: (name: string, value: unknown) => unknown): Fields {
  const of = (name: string, value: unknown): unknown => {
    if (Array.isArray(value)) return value.map((item) => of(name, item))
    return typeof value === 'object' && value !== null
      ? mapFields(value as Fields, change)
      : change(name, value)
  }
  const all = Object.entries(fields).map(([name, value]) => [name, of(name, value)] as const)
  return Object.fromEntries(all.filter(([, value]) => value !== undefined))
}

/** Formats a message as one line, with long strings truncated. */
export function formatMessage(message: unknown): string {
  if (Array.isArray(message)) return `[${message.map(formatMessage).join(', ')}]`
  if (typeof message === 'string') {
    return message.length > 200
      ? `'${message.slice(0, 8)}…' (${message.length})`
      : `'${message.replaceAll('\0', '\\0')}'`
  }
  if (typeof message !== 'object' || message === null) return String(message)
  const fields = Object.entries(message).map(([name, value]) => `${name}: ${formatMessage(value)}`)
  return fields.length === 0 ? '{}' : `{ ${fields.join(', ')} }`
}
