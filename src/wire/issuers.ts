import { bool, list, type MessageType, string } from './codec.ts'
import { Level } from './feature-level.ts'
import { leveled } from './leveled.ts'

const { First } = Level

/** Nodes accept 16 KiB of headers. */
export const MAX_TOKEN_LENGTH = 12 * 1024

/** A requirement on a token's claim or, if that is a list, on one of its items. */
export interface ClaimRule {
  /** Dots lead into objects, as in `realm_access.roles`. */
  readonly name: string
  readonly value: string
  /** The claim only has to start with the value. */
  readonly isPrefix: boolean
}

/** Gives a role to the tokens that satisfy all of its rules. */
export interface Binding {
  readonly role: string
  readonly claims: readonly ClaimRule[]
}

/** A signer of JSON Web Tokens that the cluster trusts (message Issuer of kv.proto). */
export interface Issuer {
  readonly name: string
  /** The `iss` claim. Unless the keys have another source, they are discovered from it. */
  readonly url: string
  readonly audience: string
  /** The address of its key set. */
  readonly jwksUrl: string
  /** The key set itself, as JSON. */
  readonly jwks: string
  /** The CAs of its servers, as PEM. Empty: those that Node.js trusts. */
  readonly ca: string
  /** The keys come from the API server of the Kubernetes cluster in which each node runs. */
  readonly kubernetes: boolean
  readonly bindings: readonly Binding[]
}

/** The fields that a change to an issuer's bindings leaves empty. */
export const NO_ISSUER: Issuer = Object.freeze({
  name: '',
  url: '',
  audience: '',
  jwksUrl: '',
  jwks: '',
  ca: '',
  kubernetes: false,
  bindings: [],
})

const claimRule = leveled<ClaimRule>({
  name: [1, string, First],
  value: [2, string, First],
  isPrefix: [3, bool, First],
})

export const binding: MessageType<Binding> = leveled<Binding>({
  role: [1, string, First],
  claims: [2, list(claimRule, 'claims'), First],
})

export const issuer: MessageType<Issuer> = leveled<Issuer>({
  name: [1, string, First],
  url: [2, string, First],
  audience: [3, string, First],
  jwksUrl: [4, string, First],
  jwks: [5, string, First],
  ca: [6, string, First],
  kubernetes: [7, bool, First],
  bindings: [8, list(binding, 'bindings'), First],
})

/** True if nobody on the network can forge what is fetched from this address. */
export function isSecureUrl(url: string): boolean {
  return /^(https:\/\/[^/?#@\s]+|http:\/\/(localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?)([/?]\S*)?$/.test(url)
}

/** Returns the claims of a JSON Web Token without verifying them, or undefined if the text is not one. */
export function claimsIn(token: string): Readonly<Record<string, unknown>> | undefined {
  const payload = /^[\w-]+\.(e[\w-]+)\.[\w-]*$/.exec(token)?.[1]
  try {
    const claims: unknown = payload && JSON.parse(Buffer.from(payload, 'base64url').toString())
    return typeof claims === 'object' && claims !== null ? (claims as Record<string, unknown>) : undefined
  } catch {
    return undefined
  }
}
