import { InvalidArgumentError } from '../../common/errors.ts'
import { type AccessChange, NO_CHANGE } from '../../wire/access/access-control.ts'
import type { TokenTable } from '../../wire/access/token-table.ts'
import { checkOptions } from '../calls/arguments.ts'

/** Ends one token, or all that a node's key has signed. Neither can be undone. */
export type TokenChange =
  | { readonly action: 'revokeToken'; readonly token: string }
  | { readonly action: 'withdrawTokenKey'; readonly id: string }

/** The tokens that a cluster accepts. Times are in milliseconds since the Unix epoch. */
export interface TokenStatus {
  /** The keys that sign them, oldest first. A retired key signs no more, but its tokens are still valid. */
  readonly keys: readonly {
    readonly id: string
    readonly node: string
    readonly state: 'active' | 'retired' | 'withdrawn'
    readonly retiredAtMs?: number
  }[]
}

/** The field of each action, besides `action` itself. */
const FIELDS: Readonly<Record<TokenChange['action'], string>> = Object.freeze({
  revokeToken: 'token',
  withdrawTokenKey: 'id',
})

export function isTokenChange(change: { readonly action: string }): change is TokenChange {
  return Object.hasOwn(FIELDS, change.action)
}

/** Throws InvalidArgumentError, which never quotes the token. */
export function toWireTokenChange(change: TokenChange): AccessChange {
  const { action } = change
  checkOptions(change, new Set(['action', FIELDS[action]]))
  const token = action === 'revokeToken' ? change.token : change.id
  if (typeof token !== 'string' || token === '')
    throw new InvalidArgumentError(`\`${FIELDS[action]}\` must be a nonempty string`)
  return { ...NO_CHANGE, action, token }
}

export function toTokenStatus(table: TokenTable | undefined): TokenStatus {
  const { keys = [] } = table ?? {}
  return {
    keys: keys.map(({ id, node, retiredAtMs, isWithdrawn }) =>
      retiredAtMs === 0
        ? { id, node, state: 'active' }
        : { id, node, state: isWithdrawn ? 'withdrawn' : 'retired', retiredAtMs },
    ),
  }
}
