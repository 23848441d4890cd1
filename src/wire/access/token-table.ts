import { bool, bytes, list, message, type MessageType, optional, string, uint } from '../encoding/codec.ts'
import { leaseId } from '../keys/leases.ts'

// All times are in Unix milliseconds, from the clock of the leader that wrote the entry.

/** The public half of a key with which a node signs tokens. */
export interface TokenKey {
  readonly id: string
  readonly node: string
  readonly publicKey: Uint8Array
  /** 0 while its node signs with it. */
  readonly retiredAtMs: number
  /** True if its tokens are refused. It is then retired too. */
  readonly isWithdrawn: boolean
}

export interface Revocation {
  /** The token's id. */
  readonly id: string
  /** A digest of the user whose limit this counts against. Empty for administrators. */
  readonly account: string
  readonly keepUntilMs: number
  /** It is also kept as long as this lease exists, which keeps a renewable token alive. 0: none. */
  readonly lease: bigint
}

/** Everything that the cluster stores about its own tokens. None of it is enough to issue one. */
export interface TokenTable {
  /** The number of changes so far. They are counted apart from those of users, which etcd clients can see. */
  readonly changes: number
  /** Oldest first. */
  readonly keys: readonly TokenKey[]
  readonly revocations: readonly Revocation[]
  /** True while 0.7.0 accepts tokens without a signature; see `withOldTokens`. It never becomes true again. */
  readonly acceptsOld: boolean
  /** The end of that period. 0 if there was none, or until the first change brings the time of day. */
  readonly oldUntilMs: number
}

/** The details of an `AccessChange` that concerns tokens. Clients cannot set them. */
export interface TokenChange {
  readonly atMs: number
  /** To retire or withdraw a key. */
  readonly keyId?: string | undefined
  /** To add a key. */
  readonly key?: TokenKey | undefined
  readonly revocation?: Revocation | undefined
}

const key = message<TokenKey>({
  id: [1, string],
  node: [2, string],
  publicKey: [3, bytes],
  retiredAtMs: [4, uint],
  isWithdrawn: [5, bool],
})

const revocation = message<Revocation>({
  id: [1, string],
  account: [2, string],
  keepUntilMs: [3, uint],
  lease: [4, leaseId],
})

export const tokenTable: MessageType<TokenTable> = message<TokenTable>({
  changes: [1, uint],
  keys: [2, list(key, 'keys')],
  revocations: [3, list(revocation, 'revocations')],
  acceptsOld: [4, bool],
  oldUntilMs: [5, uint],
})

export const tokenChange: MessageType<TokenChange> = message<TokenChange>({
  atMs: [1, uint],
  keyId: [2, optional(string)],
  key: [3, optional(key, 'key')],
  revocation: [4, optional(revocation, 'revocation')],
})
