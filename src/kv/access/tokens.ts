import type { AccessChange } from '../../wire/access/access-control.ts'
import { type ErrorDetail, invalid } from '../../wire/errors/error-detail.ts'
import type { Revocation, TokenKey, TokenTable } from '../../wire/access/token-table.ts'
import { KEY_BYTES, MAX_TOKEN_TTL_MS } from '../../wire/access/token.ts'
import { AccessControl } from './access-control.ts'

export const TOKEN_ACTIONS: ReadonlySet<string> = new Set([
  'revokeToken',
  'withdrawTokenKey',
  // Only nodes request these.
  'refuseOldTokens',
  'addTokenKey',
  'retireTokenKey',
  'expireTokenKeys',
])

/** Beyond this, the key that was retired first is dropped early. */
export const MAX_TOKEN_KEYS = 256

/** The limit for all administrators together, and separately for all other users together. */
export const MAX_REVOCATIONS = 1000
export const MAX_REVOCATIONS_PER_USER = 100

export const NO_TOKENS: TokenTable = Object.freeze({
  changes: 0,
  keys: [],
  revocations: [],
  acceptsOld: false,
  oldUntilMs: 0,
})

/**
 * Returns the state at the start of feature level `SignedTokens`. Earlier tokens were signed only with a password hash, and
 * nodes of 0.7.0 accept those while the state has `acceptsOld`. This release never does, but the field is part of the hash.
 */
export function withOldTokens(previous: AccessControl): AccessControl {
  const isNeeded = previous.hasPasswords && previous.table.tokens === undefined
  return isNeeded ? withTokens(previous, { ...NO_TOKENS, acceptsOld: true }) : previous
}

/** Returns the state after one of `TOKEN_ACTIONS`, or a refusal. The size limit of users and roles does not apply. */
export function applyTokenChange(
  previous: AccessControl,
  change: AccessChange,
  hasLease: (id: bigint) => boolean,
): AccessControl | ErrorDetail {
  const { action, tokens: details } = change
  if (details === undefined) return invalid(`${action} lacks its details`)
  const { atMs, key, keyId, revocation } = details
  const table = tableAt(previous.table.tokens ?? NO_TOKENS, atMs)
  switch (action) {
    case 'addTokenKey':
      if (key?.publicKey.length !== KEY_BYTES) return invalid('this is not an Ed25519 key')
      if (previous.tokenKey(key.id) !== undefined) return previous
      return withTokens(previous, { ...table, keys: withKey(table.keys, key, atMs) })
    case 'retireTokenKey':
    case 'withdrawTokenKey': {
      const found = table.keys.find(({ id }) => id === keyId)
      if (found === undefined) return invalid('there is no key with this id: see `balsa auth keys`')
      const isWithdrawn = found.isWithdrawn || action === 'withdrawTokenKey'
      const keys = table.keys.with(table.keys.indexOf(found), { ...retired(found, atMs), isWithdrawn })
      return withTokens(previous, { ...table, keys })
    }
    case 'refuseOldTokens':
      return withTokens(
        previous,
        table.acceptsOld ? { ...table, acceptsOld: false, oldUntilMs: atMs } : table,
      )
    case 'revokeToken': {
      if (revocation === undefined) return invalid('a token is required')
      if (previous.isRevoked(revocation.id)) return previous
      const kept = table.revocations.filter(({ keepUntilMs, lease }) => atMs < keepUntilMs || hasLease(lease))
      return (
        limitRefusal(kept, revocation) ??
        withTokens(previous, { ...table, revocations: [...kept, revocation] })
      )
    }
    default:
      return withTokens(previous, table)
  }
}

/** True if `expireTokenKeys` would drop a key. */
export function isExpiryDue(table: TokenTable, nowMs: number): boolean {
  return tableAt(table, nowMs).keys.length < table.keys.length
}

function tableAt(table: TokenTable, atMs: number): TokenTable {
  const keys = table.keys.filter(
    ({ retiredAtMs }) => retiredAtMs === 0 || atMs < retiredAtMs + MAX_TOKEN_TTL_MS,
  )
  if (!table.acceptsOld) return { ...table, keys }
  const oldUntilMs = table.oldUntilMs || atMs + MAX_TOKEN_TTL_MS
  return { ...table, keys, oldUntilMs, acceptsOld: atMs < oldUntilMs }
}

function withTokens(previous: AccessControl, tokens: TokenTable): AccessControl {
  return new AccessControl(
    { ...previous.table, tokens: { ...tokens, changes: tokens.changes + 1 } },
    previous,
  )
}

function withKey(keys: readonly TokenKey[], added: TokenKey, atMs: number): TokenKey[] {
  const all = [...keys.map((key) => (key.node === added.node ? retired(key, atMs) : key)), added]
  if (all.length <= MAX_TOKEN_KEYS) return all
  const [oldest = all[0]] = all
    .filter((key) => key.retiredAtMs > 0)
    .sort((a, b) => a.retiredAtMs - b.retiredAtMs)
  return all.filter((key) => key !== oldest)
}

function retired(key: TokenKey, atMs: number): TokenKey {
  return { ...key, retiredAtMs: key.retiredAtMs || Math.max(1, atMs) }
}

function limitRefusal(kept: readonly Revocation[], { account }: Revocation): ErrorDetail | undefined {
  const isAdmin = account === ''
  const pool = kept.filter((each) => (each.account === '') === isAdmin)
  const own = isAdmin ? 0 : pool.filter((each) => each.account === account).length
  if (pool.length < MAX_REVOCATIONS && own < MAX_REVOCATIONS_PER_USER) return undefined
  const remedy = isAdmin ? "change the user's password" : 'ask an administrator, or change your password'
  return invalid(`too many revoked tokens have not expired yet: ${remedy}`)
}
