import type { StateMachine } from '../../../src/kv/types.ts'
import { matchesPassword, parseToken } from '../../../src/wire/access/token.ts'
import type { Rng } from '../engine/rng.ts'
import { UNTRACKED_PREFIX } from '../workload/operation.ts'
import type { WorldView } from '../world-view.ts'
import { type IssuerKey, ROTATING_ISSUER, type SimulatedIssuer } from './issuer.ts'

/** The user of Balsa's own tokens, and the subject of the issuer's. */
export const BEARER = 'bearer'

/** The key that is read, written and watched with tokens. */
export const SECRET = `${UNTRACKED_PREFIX}secret`

export interface Token {
  readonly kind: 'signed' | 'external'
  readonly text: string
  /** The changes that would end it, including its watches. */
  readonly revocations: readonly Revocation[]
  /** The number of passwords that its user had before the one that it was issued with. */
  readonly password?: number
  readonly issuerKey?: IssuerKey
}

export interface Revocation {
  readonly action: 'revokeToken' | 'withdrawTokenKey'
  /** The token or the id of the key. */
  readonly token: string
  isRequested: boolean
  /** The latest revision when it was acknowledged. Infinity until then. */
  revision: number
}

/** Has the form of a scrypt hash. */
export function passwordHashOf(rng: Rng): Uint8Array {
  return Uint8Array.of(14, 8, ...rng.bytes(48))
}

/** Knows which tokens must be accepted, and which refused. While a revocation is in progress, either is right. */
export class TokenModel {
  readonly tokens: Token[] = []
  /** The user's password hashes, in log order. */
  readonly passwords: Uint8Array[] = []
  /** For each of those whose replacement was acknowledged, the latest revision at that time. */
  readonly replacedPasswords: number[] = []
  /** Undefined while access control is off, and another object each time that it is turned on. */
  enforcement: { readonly revision: number } | undefined
  /** True if access control was on before the issuer was added, so that a lagging node may refuse its tokens. */
  wasIssuerLate = false
  readonly #world: WorldView
  readonly #issuer: SimulatedIssuer
  readonly #revocations = new Map<string, Revocation>()
  #lastIndex = 0

  constructor(world: WorldView, issuer: SimulatedIssuer) {
    this.#world = world
    this.#issuer = issuer
  }

  /** Call whenever any node has applied an entry. */
  applied(index: number, { accessControl }: StateMachine): void {
    if (index <= this.#lastIndex) return
    this.#lastIndex = index
    if (accessControl.enabled) this.enforcement ??= { revision: this.#world.ledger.revision }
    else this.enforcement = undefined
    this.wasIssuerLate ||=
      accessControl.enabled && !accessControl.table.issuers?.some(({ name }) => name === ROTATING_ISSUER.name)
    const [last, current] = [this.passwords.at(-1), accessControl.user(BEARER)?.password]
    if (current !== undefined && (last === undefined || Buffer.compare(last, current) !== 0))
      this.passwords.push(Uint8Array.from(current))
  }

  /** Records a token that a node has issued. */
  addOwn(text: string): Token {
    const parsed = parseToken(text)!
    return this.#add({
      kind: 'signed',
      text,
      revocations: [
        this.#revocation('revokeToken', text),
        this.#revocation('withdrawTokenKey', parsed.keys[0]!),
      ],
      password: this.passwords.findLastIndex((hash) => matchesPassword(parsed, hash)),
    })
  }

  /** Gets a token from the issuer. */
  addExternal(): Token {
    const issuer = this.#issuer
    return this.#add({ kind: 'external', text: issuer.sign(BEARER), revocations: [], issuerKey: issuer.key })
  }

  /** True if no node can have a reason to refuse it. */
  isGood({ issuerKey, password, revocations }: Token): boolean {
    if (issuerKey !== undefined) return !this.#issuer.withdrawn.has(issuerKey)
    return password === this.passwords.length - 1 && !revocations.some(({ isRequested }) => isRequested)
  }

  /** Names the acknowledged change that has ended one of Balsa's own tokens, if there is one. */
  endOf({ password = Infinity, revocations }: Token): string | undefined {
    const revocation = revocations.find(({ revision }) => revision < Infinity)
    return revocation?.action ?? (password < this.replacedPasswords.length ? 'setPassword' : undefined)
  }

  #add(token: Token): Token {
    this.tokens.push(token)
    return token
  }

  #revocation(action: Revocation['action'], token: string): Revocation {
    if (!this.#revocations.has(token))
      this.#revocations.set(token, { action, token, isRequested: false, revision: Infinity })
    return this.#revocations.get(token)!
  }
}
