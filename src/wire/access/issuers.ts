import { bool, list, message, type MessageType, string, uint } from '../encoding/codec.ts'
import { Level } from '../feature-level.ts'
import { leveled } from '../encoding/leveled.ts'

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

/**
 * Says why a new binding is refused. An unset variable leaves an empty string, which must not admit strangers. Logs of
 * earlier releases have such bindings, so the client and the leader check this, and the state machine does not.
 */
export function bindingProblem({ claims }: Binding): string | undefined {
  for (const { name, value } of claims.filter(({ isPrefix }) => isPrefix)) {
    const problem = prefixProblem(name, value)
    if (problem) return `the prefix for the claim ${JSON.stringify(name.slice(0, 128))} ${problem}`
  }
  if (claims.length === 0 || claims.some(({ value }) => value !== '')) return undefined
  return (
    `the value for the claim ${JSON.stringify(claims[0]!.name.slice(0, 128))} is empty, so it matches anyone for whom ` +
    'the issuer leaves it empty. If you mean that, add a rule with a value'
  )
}

/** The starts that all subjects of an issuer share: GitHub, GitLab, HCP Terraform, Kubernetes, SPIFFE, and URLs. */
const STARTS = ['repo:', 'project_path:', 'organization:', 'system:serviceaccount:', 'spiffe://', 'https://']

/** An organization, namespace or domain follows the common start. A prefix that stops short of its end admits other owners. */
function prefixProblem(name: string, value: string): string | undefined {
  const words = value.includes(':') ? value : `${value}:`
  if (value === '' || value === '/' || (name === 'sub' && STARTS.some((start) => start.startsWith(words))))
    return `${value ? 'names nobody' : 'is empty'}, so it matches anyone. To give the role to all of the issuer's tokens, bind the claim iss to its URL`
  const start = STARTS.find((each) => value.startsWith(each)) ?? /^[^@/:]+@/.exec(value)?.[0]
  if (start === undefined || !/^[^/:]*[a-z\d]$/i.test(value.slice(start.length))) return undefined
  return "also matches a stranger's longer name. End it with a separator, or bind the whole value"
}

/** The claims or the header of a JSON Web Token. */
export type Claims = Readonly<Record<string, unknown>>

const JWT = /^([\w-]+)\.(e[\w-]+)\.[\w-]*$/

/** Returns the claims of a JSON Web Token without verifying them, or undefined if the text is not one. */
export function claimsIn(token: string): Claims | undefined {
  return objectIn(JWT.exec(token)?.[2])
}

export function headerIn(token: string): Claims | undefined {
  return objectIn(JWT.exec(token)?.[1])
}

function objectIn(part: string | undefined): Claims | undefined {
  try {
    const value: unknown = part && JSON.parse(Buffer.from(part, 'base64url').toString())
    return typeof value === 'object' && value !== null ? (value as Claims) : undefined
  } catch {
    return undefined
  }
}

// raft.proto and cluster.proto describe the fields of the following messages.

export interface IssuerKeysRequest {
  readonly source: string
}

export interface FetchedKeys {
  readonly jwks: string
  readonly fetchedAtMs: number
}

export interface ExplainTokenRequest {
  readonly token: string
}

export interface TokenReport {
  readonly issuer: string
  readonly identity: string
  readonly roles: readonly string[]
  readonly refusal: string
  readonly undecided: boolean
  readonly enforced: boolean
  readonly bindings: readonly BindingReport[]
}

export interface BindingReport {
  readonly role: string
  readonly matches: boolean
  readonly claims: readonly RuleReport[]
}

interface RuleReport extends ClaimRule {
  readonly matches: boolean
  readonly found: string
}

export const issuerKeysRequest: MessageType<IssuerKeysRequest> = message<IssuerKeysRequest>({
  source: [1, string],
})

export const fetchedKeys: MessageType<FetchedKeys> = message<FetchedKeys>({
  jwks: [1, string],
  fetchedAtMs: [2, uint],
})

export const explainTokenRequest: MessageType<ExplainTokenRequest> = message<ExplainTokenRequest>({
  token: [1, string],
})

const ruleReport = message<RuleReport>({
  name: [1, string],
  value: [2, string],
  isPrefix: [3, bool],
  matches: [4, bool],
  found: [5, string],
})

const bindingReport = message<BindingReport>({
  role: [1, string],
  matches: [2, bool],
  claims: [3, list(ruleReport, 'claims')],
})

export const tokenReport: MessageType<TokenReport> = message<TokenReport>({
  issuer: [1, string],
  identity: [2, string],
  roles: [3, list(string, 'roles')],
  refusal: [4, string],
  undecided: [5, bool],
  enforced: [6, bool],
  bindings: [7, list(bindingReport, 'bindings')],
})

export interface SavedKeys extends FetchedKeys {
  /** The keys that the issuer no longer publishes, as a JSON Web Key Set. */
  readonly withdrawn?: string
}
