import { isUtf8 } from 'node:buffer'
import type { Logger } from 'pino'
import { KV_LIMITS } from '../kv/limits.ts'
import { permissionsForWrite } from '../kv/access/permissions.ts'
import type { ApplyResult, CommandResult, StateMachine } from '../kv/types.ts'
import { EntryKind, type LogEntry } from '../raft/types.ts'
import { decodeCommand, decodeSessionChange, readAddress } from '../wire/log/command.ts'
import type { ErrorDetail } from '../wire/errors/error-detail.ts'
import { fastKeys, decodeRecovery } from '../wire/exchange/fast-writes.ts'
import { decodeExpiry } from '../wire/log/expiry.ts'
import type { AccessChange } from '../wire/access/access-control.ts'
import { keyString } from '../wire/keys/transaction.ts'
import { archiveOrStandbyChange } from '../wire/recovery/archive-and-standby.ts'
import type { Replica } from '../replica/replica.ts'
import { nameOf } from '../kv/access/identity.ts'

/** The maximum number of keys per log line, and the maximum length of each string in it. */
const MAX_LOGGED_KEYS = 20
const MAX_TEXT_LENGTH = 200

/** The maximum number of keys read per entry. The rest are only counted. */
const MAX_READ_KEYS = 20_000
/** Keys are read in chunks of about this many bytes. */
const CHUNK_BYTES = 1024 * 1024

/** Describes one change. Never includes values or passwords. */
interface AuditRecord {
  readonly operation: string
  readonly user?: string | undefined
  readonly [detail: string]: unknown
}

type ExpiringLease = AuditRecord & { readonly lease: string; readonly isLarge?: boolean }

/**
 * Logs every change that a replica applies, along with the requesting user. Every node applies every change, so any one
 * node's audit log is complete and contains only what really happened.
 */
export function startAuditLog(replica: Pick<Replica, 'events' | 'machine'>, logger: Logger): void {
  let auditor = auditorOf(replica.machine, logger)
  replica.events.replaced.observe(() => (auditor = auditorOf(replica.machine, logger)))
  replica.events.applying.observe((entry) => auditor.applying(entry))
  replica.events.applied.observe((entry, result) => auditor.applied(entry, result))
}

interface Auditor {
  applying(entry: LogEntry): void
  applied(entry: LogEntry, result: ApplyResult): void
}

function auditorOf(machine: StateMachine, logger: Logger): Auditor {
  // Audit lines are written regardless of the node's log level.
  const log = logger.child({ audit: true })
  // Not passed as an option to `child`: if it equaled the parent's level, the child would follow `balsa log-level`
  // changes.
  log.level = 'info'
  const { applied, revision } = machine
  log.info({ index: applied.index, revision }, 'audit log started: it covers every change after this entry')
  const changes = machine.changesFrom(revision + 1)!
  let before = mutableStateOf(machine)
  let expiring: readonly ExpiringLease[] = []
  return {
    applying(entry) {
      if (machine.isBusy) return
      before = mutableStateOf(machine)
      expiring = entry.kind === EntryKind.Expiry ? expiringLeases(entry, machine) : []
    },
    applied(entry, result) {
      const keys: string[] = []
      let more = changes.next <= machine.revision
      while (more && keys.length < MAX_READ_KEYS)
        more = changes.advance(CHUNK_BYTES, ({ key }) => void keys.push(keyString(key)))
      const others = more ? changes.skip() : 0
      const hasChanged = mutableStateOf(machine).some((part, i) => part !== before[i])
      const lines =
        'code' in result
          ? [refusalOf(entry, result)]
          : hasChanged
            ? changesOf(entry, result, { keys, others, expiring, machine })
            : []
      const hasClient = entry.kind === EntryKind.Command || entry.kind === EntryKind.Session
      const address = hasClient && lines.length > 0 ? readAddress(entry.data) : undefined
      const position = { index: entry.index, revision: machine.revision }
      for (const line of lines)
        log.info({ ...position, address, ...line }, 'code' in result ? 'refused' : 'changed')
    },
  }
}

/**
 * The parts of the state that clients can change. A duplicate write changes none of them, nor does one whose
 * condition fails.
 */
function mutableStateOf({
  revision,
  compactedRevision,
  configuration,
  leases,
  accessControl,
}: StateMachine): unknown[] {
  return [revision, compactedRevision, configuration, leases.size, accessControl]
}

interface Changes {
  /** The keys that the entry changed. */
  readonly keys: readonly string[]
  /** The number of additional keys changed by a large delete. */
  readonly others: number
  /** The leases that the entry may have expired. */
  readonly expiring: readonly ExpiringLease[]
  /** The state after the entry. */
  readonly machine: StateMachine
}

function changesOf(
  entry: LogEntry,
  result: CommandResult,
  { keys, others, expiring, machine }: Changes,
): AuditRecord[] {
  switch (entry.kind) {
    case EntryKind.Command: {
      const { user, operation } = decodeCommand(entry.data)
      const { type } = operation
      const line = { user: userOf(user), operation: type, ...keyFields(keys, others) }
      if (type === 'rights') return [{ ...line, rights: withoutPassword(operation) }]
      if (type === 'compact') return [{ ...line, compactedRevision: machine.compactedRevision }]
      const lease = result.lease ?? ('lease' in operation && operation.lease)
      return [lease ? { ...line, lease: String(lease) } : line]
    }
    case EntryKind.Recovery: {
      // Fast writes from several clients. No two of them share a key.
      const changed = new Set(keys)
      return decodeRecovery(entry.data).flatMap(({ user, operation }) => {
        const changedKeys = fastKeys(operation)?.filter((key) => changed.has(key)) ?? []
        return changedKeys.length === 0
          ? []
          : { user: userOf(user), operation: operation.type, ...keyFields(changedKeys) }
      })
    }
    case EntryKind.Expiry:
      return expiring
        .filter(({ lease }) => machine.leases.find(BigInt(lease)) === undefined)
        .map((line) => (line.isLarge ? { ...line, isLarge: undefined, ...keyFields(keys, others) } : line))
    case EntryKind.ArchiveOrStandby:
      return [{ operation: archiveOrStandbyChange.decode(entry.data).type, ...keyFields(keys, others) }]
    case EntryKind.Configuration: {
      const { voters, outgoing, learners, contacts } = machine.configuration!.configuration
      const addresses = Object.fromEntries([...contacts].map(([id, { peerAddress }]) => [id, peerAddress]))
      return [{ operation: 'members', voters, outgoing, learners, addresses }]
    }
    default:
      return []
  }
}

/** The leases that an entry may expire, with their keys. */
function expiringLeases({ data }: LogEntry, machine: StateMachine): ExpiringLease[] {
  return [...new Set(decodeExpiry(data).leases)].flatMap((id) => {
    const lease = machine.leases.find(id)
    if (lease === undefined) return []
    // An entry that expires a large lease expires nothing else, so the changed keys are that lease's keys.
    if (lease.size > KV_LIMITS.maxLeaseBytes)
      return { operation: 'expireLease', lease: String(id), isLarge: true }
    return { operation: 'expireLease', lease: String(id), ...keyFields(machine.keysOf(lease).map(keyString)) }
  })
}

/** Describes a request that every node rejected. A key range is represented by its first key. */
function refusalOf({ kind, data }: LogEntry, { code, message }: ErrorDetail): AuditRecord {
  const refusal = { refused: code, reason: truncate(message) }
  if (kind === EntryKind.Session) {
    const { user, type } = decodeSessionChange(data)
    return { user: userOf(user), operation: `${type}Session`, ...refusal }
  }
  if (kind === EntryKind.ArchiveOrStandby)
    return { operation: archiveOrStandbyChange.decode(data).type, ...refusal }
  if (kind !== EntryKind.Command) return { operation: 'internal', ...refusal }
  const { user, operation } = decodeCommand(data)
  const keys = permissionsForWrite(operation, () => []).write.map(({ from }) => keyString(from))
  const rights = operation.type === 'rights' ? withoutPassword(operation) : undefined
  return { user: userOf(user), operation: operation.type, ...keyFields(keys), rights, ...refusal }
}

/** For rejected credentials, an entry has a placeholder that starts with a space. */
function userOf(stored: string | undefined): string | undefined {
  return stored?.startsWith(' ') ? undefined : nameOf(stored)
}

function withoutPassword({
  action,
  user,
  role,
  permission,
  quota,
  rateLimit,
  force,
  issuer,
  tokens,
}: AccessChange): Readonly<Record<string, unknown>> {
  const names = {
    action: truncate(action),
    user: truncate(user) || undefined,
    role: truncate(role) || undefined,
    force,
  }
  if (tokens !== undefined) {
    const { key, keyId = key?.id, revocation } = tokens
    return { ...names, tokenId: revocation?.id, keyId, node: key?.node }
  }
  if (issuer !== undefined) {
    const { name, url, audience, jwksUrl, bindings } = issuer
    const binding = bindings[0] && JSON.stringify(bindings[0]).slice(0, 4096)
    const fields = Object.entries({ issuer: name, url, audience, jwksUrl }).filter(([, text]) => text !== '')
    return {
      ...names,
      ...Object.fromEntries(fields.map(([field, text]) => [field, truncate(text)])),
      binding,
    }
  }
  if (quota !== undefined) return { ...names, ...quota, prefix: formatKey(keyString(quota.prefix)) }
  if (rateLimit !== undefined) return { ...names, ...rateLimit, subject: truncate(rateLimit.subject) }
  if (permission === null) return names
  const { from, to, read, write } = permission
  return { ...names, from: formatKey(keyString(from)), to: formatKey(keyString(to)), read, write }
}

/**
 * @param keys the keys as latin1 strings
 * @param others the number of additional keys
 */
function keyFields(
  keys: readonly string[],
  others = 0,
): { readonly keys?: readonly string[]; readonly keyCount?: number } {
  if (keys.length === 0) return {}
  return { keys: keys.slice(0, MAX_LOGGED_KEYS).map(formatKey), keyCount: keys.length + others }
}

/** Formats a key as text, or as hex if it is not valid UTF-8. */
function formatKey(name: string): string {
  const bytes = Buffer.from(name, 'latin1')
  return truncate(isUtf8(bytes) ? bytes.toString() : `0x${bytes.toString('hex')}`)
}

function truncate(text: string): string {
  return text.length > MAX_TEXT_LENGTH ? `${text.slice(0, MAX_TEXT_LENGTH)}…` : text
}
