import type { Fields } from './requests.ts'

const BYTES = new Set(['key', 'range_end', 'value', 'keys'])
/** Who answered, and in which term. */
const OF_ONE_CLUSTER = new Set(['cluster_id', 'member_id', 'raft_term'])

/** A request with its bytes as the client takes them. */
export function inBytes(fields: Fields): Fields {
  return changed(fields, (name, value) =>
    BYTES.has(name) && typeof value === 'string' ? Buffer.from(value, 'latin1').toString('base64') : value,
  )
}

/** An answer with its bytes as text, and without what differs between any two clusters, or with the time. */
export function comparable(method: string, answer: object): Fields {
  const fields = changed(answer as Fields, (name, value) => {
    if (OF_ONE_CLUSTER.has(name)) return undefined
    return BYTES.has(name) && typeof value === 'string'
      ? Buffer.from(value, 'base64').toString('latin1')
      : value
  })
  // The next one to end comes first, but Balsa does not tell apart those that were granted at nearly the same time.
  if (method === 'Lease.LeaseLeases' && Array.isArray(fields.leases))
    return { ...fields, leases: fields.leases.map(readable).toSorted() }
  if (method !== 'Lease.LeaseTimeToLive') return fields
  // The next second may begin between the two answers, and etcd has the keys in random order.
  const {
    TTL: left,
    keys = [],
    ...rest
  } = fields as { readonly TTL: string; readonly keys?: readonly string[] }
  return { ...rest, isThere: left !== '-1', keys: keys.toSorted() }
}

/** Changes each field that is no message. Undefined: leaves it out. */
function changed(fields: Fields, change: (name: string, value: unknown) => unknown): Fields {
  const of = (name: string, value: unknown): unknown => {
    if (Array.isArray(value)) return value.map((item) => of(name, item))
    return typeof value === 'object' && value !== null
      ? changed(value as Fields, change)
      : change(name, value)
  }
  const all = Object.entries(fields).map(([name, value]) => [name, of(name, value)] as const)
  return Object.fromEntries(all.filter(([, value]) => value !== undefined))
}

/** A message as people read it: one line, with long texts cut. */
export function readable(message: unknown): string {
  if (Array.isArray(message)) return `[${message.map(readable).join(', ')}]`
  if (typeof message === 'string') {
    return message.length > 200
      ? `'${message.slice(0, 8)}…' (${message.length})`
      : `'${message.replaceAll('\0', '\\0')}'`
  }
  if (typeof message !== 'object' || message === null) return String(message)
  const fields = Object.entries(message).map(([name, value]) => `${name}: ${readable(value)}`)
  return fields.length === 0 ? '{}' : `{ ${fields.join(', ')} }`
}
