import { isUtf8 } from 'node:buffer'
import type { Logger } from 'pino'
import { KV_LIMITS } from '../kv/limits.ts'
import { needsOf } from '../kv/rights.ts'
import type { ApplyResult, CommandResult, StateMachine } from '../kv/types.ts'
import { EntryKind, type LogEntry } from '../raft/types.ts'
import { decodeCommand, decodeSessionChange } from '../wire/command.ts'
import type { ErrorDetail } from '../wire/error-detail.ts'
import { fastKeys, decodeRecovery } from '../wire/fast-writes.ts'
import { decodeExpiry } from '../wire/expiry.ts'
import type { RightsChange } from '../wire/rights.ts'
import { keyString } from '../wire/transaction.ts'
import { mirroringChange } from '../wire/mirroring.ts'

/** The most keys that a line shows, and the most characters of each text in it. */
const MOST_KEYS = 20
const MOST_CHARACTERS = 200

/** The most keys of an entry that are read. Further ones are only counted. */
const ALL_KEYS = 20_000
/** They are read in pieces of about this many bytes. */
const PIECE_BYTES = 1024 * 1024

/** The facts about one change. Values and passwords are never among them. */
interface Line {
  readonly operation: string
  readonly user?: string | undefined
  readonly [detail: string]: unknown
}

type ExpiringLease = Line & { readonly lease: string; readonly isLarge?: boolean }

/**
 * Makes a state machine log every change that it applies, with the user who asked for it. All nodes apply all changes, so the
 * audit log of any single node is complete, and has nothing that did not happen.
 *
 * Replaces the machine's `applyPart`, so that a node without an audit log pays nothing for it.
 */
export function audited(machine: StateMachine, logger: Logger): StateMachine {
  // These lines are written whatever the level of the node's own log.
  const log = logger.child({ audit: true })
  // Not as an option of `child`: if that equals the parent's level, the child follows when `balsa log-level` changes it.
  log.level = 'info'
  const { applied, revision } = machine
  log.info({ index: applied.index, revision }, 'audit log started: it covers every change after this entry')
  const apply = machine.applyPart.bind(machine)
  const changes = machine.changesFrom(revision + 1)!
  let before = partsOf(machine)
  let expiring: readonly ExpiringLease[] = []
  return Object.assign(machine, {
    applyPart(entry: LogEntry): ApplyResult | undefined {
      if (!machine.isBusy) {
        before = partsOf(machine)
        expiring = entry.kind === EntryKind.Expiry ? expiringBy(entry, machine) : []
      }
      const result = apply(entry)
      if (result === undefined) return undefined
      const keys: string[] = []
      let more = changes.next <= machine.revision
      while (more && keys.length < ALL_KEYS)
        more = changes.advance(PIECE_BYTES, ({ key }) => keys.push(keyString(key)))
      const others = more ? changes.skip() : 0
      const hasChanged = partsOf(machine).some((part, i) => part !== before[i])
      const lines =
        'code' in result
          ? [refusalOf(entry, result)]
          : hasChanged
            ? changesOf(entry, result, { keys, others, expiring, machine })
            : []
      const place = { index: entry.index, revision: machine.revision }
      for (const line of lines) log.info({ ...place, ...line }, 'code' in result ? 'refused' : 'changed')
      return result
    },
  })
}

/** The parts of the state that clients can change. A repeated write changes none, nor does one whose condition does not hold. */
function partsOf({ revision, compactedRevision, configuration, leases, rights }: StateMachine): unknown[] {
  return [revision, compactedRevision, configuration, leases.size, rights]
}

interface Changes {
  /** The names of the keys that the entry has changed. */
  readonly keys: readonly string[]
  /** The number of further keys that a large deletion has changed. */
  readonly others: number
  /** The leases that it may have ended. */
  readonly expiring: readonly ExpiringLease[]
  /** The state after it. */
  readonly machine: StateMachine
}

function changesOf(
  entry: LogEntry,
  result: CommandResult,
  { keys, others, expiring, machine }: Changes,
): Line[] {
  switch (entry.kind) {
    case EntryKind.Command: {
      const { user, operation } = decodeCommand(entry.data)
      const { type } = operation
      const line = { user, operation: type, ...shown(keys, others) }
      if (type === 'rights') return [{ ...line, rights: withoutPassword(operation) }]
      if (type === 'compact') return [{ ...line, compactedRevision: machine.compactedRevision }]
      const lease = result.lease ?? ('lease' in operation && operation.lease)
      return [lease ? { ...line, lease: String(lease) } : line]
    }
    case EntryKind.Recovery: {
      // Fast writes of several clients. No two of them have the same key.
      const changed = new Set(keys)
      return decodeRecovery(entry.data).flatMap(({ user, operation }) => {
        const own = fastKeys(operation)?.filter((key) => changed.has(key)) ?? []
        return own.length === 0 ? [] : { user, operation: operation.type, ...shown(own) }
      })
    }
    case EntryKind.Expiry:
      return expiring
        .filter(({ lease }) => machine.leases.find(BigInt(lease)) === undefined)
        .map((line) => (line.isLarge ? { ...line, isLarge: undefined, ...shown(keys, others) } : line))
    case EntryKind.Mirroring:
      return [{ operation: mirroringChange.decode(entry.data).type, ...shown(keys, others) }]
    case EntryKind.Configuration: {
      const { voters, outgoing, learners, contacts } = machine.configuration!.configuration
      const addresses = Object.fromEntries([...contacts].map(([id, { peerAddress }]) => [id, peerAddress]))
      return [{ operation: 'members', voters, outgoing, learners, addresses }]
    }
    default:
      return []
  }
}

/** The leases that an entry may end, with their keys. */
function expiringBy({ data }: LogEntry, machine: StateMachine): ExpiringLease[] {
  return [...new Set(decodeExpiry(data).leases)].flatMap((id) => {
    const lease = machine.leases.find(id)
    if (lease === undefined) return []
    // An entry that ends a large lease ends nothing else, so that the changes tell its keys.
    if (lease.size > KV_LIMITS.maxLeaseBytes)
      return { operation: 'expireLease', lease: String(id), isLarge: true }
    return { operation: 'expireLease', lease: String(id), ...shown(machine.keysOf(lease).map(keyString)) }
  })
}

/** A request that every node has refused. Of a range of keys, it shows the first one. */
function refusalOf({ kind, data }: LogEntry, { code, message }: ErrorDetail): Line {
  const refusal = { refused: code, reason: cut(message) }
  if (kind === EntryKind.Session) {
    const { user, type } = decodeSessionChange(data)
    return { user, operation: `${type}Session`, ...refusal }
  }
  if (kind === EntryKind.Mirroring) return { operation: mirroringChange.decode(data).type, ...refusal }
  if (kind !== EntryKind.Command) return { operation: 'internal', ...refusal }
  const { user, operation } = decodeCommand(data)
  const keys = needsOf(operation, () => []).write.map(({ from }) => keyString(from))
  const rights = operation.type === 'rights' ? withoutPassword(operation) : undefined
  return { user, operation: operation.type, ...shown(keys), rights, ...refusal }
}

function withoutPassword({
  action,
  user,
  role,
  permission,
}: RightsChange): Readonly<Record<string, unknown>> {
  const names = { action: cut(action), user: cut(user) || undefined, role: cut(role) || undefined }
  if (permission === null) return names
  const { from, to, read, write } = permission
  return { ...names, from: textOf(keyString(from)), to: textOf(keyString(to)), read, write }
}

/**
 * @param keys their names, in latin1
 * @param others the number of further keys
 */
function shown(
  keys: readonly string[],
  others = 0,
): { readonly keys?: readonly string[]; readonly keyCount?: number } {
  if (keys.length === 0) return {}
  return { keys: keys.slice(0, MOST_KEYS).map(textOf), keyCount: keys.length + others }
}

/** A key as text or, if it is none, in hexadecimal. */
function textOf(name: string): string {
  const bytes = Buffer.from(name, 'latin1')
  return cut(isUtf8(bytes) ? bytes.toString() : `0x${bytes.toString('hex')}`)
}

function cut(text: string): string {
  return text.length > MOST_CHARACTERS ? `${text.slice(0, MOST_CHARACTERS)}…` : text
}
