import { InvalidArgumentError } from '../../common/errors.ts'
import { certificatesIn } from '../../common/pem.ts'
import { type Issuer, NO_ISSUER, bindingProblem, type ClaimRule } from '../../wire/access/issuers.ts'
import { checkOptions } from '../calls/arguments.ts'

/** A signer of JSON Web Tokens. Unless its keys have another source, the nodes discover them from `url`. */
export interface IssuerSettings {
  /** The `iss` claim of its tokens. */
  readonly url: string
  /** A value that the `aud` claim must have. */
  readonly audience: string
  /** The address of its JSON Web Key Set. */
  readonly jwksUrl?: string | undefined
  /** The key set itself, as JSON. */
  readonly jwks?: string | undefined
  /** The CAs of its servers, as PEM. */
  readonly ca?: string | undefined
  /** Each node gets the keys from the API server of its own Kubernetes cluster. */
  readonly kubernetes?: boolean | undefined
}

/** Gives a role to the tokens that have all these claims. For a claim that is a list, one item must match. */
export interface IssuerBinding {
  readonly role: string
  readonly claims: readonly {
    readonly name: string
    readonly value: string
    readonly isPrefix?: boolean | undefined
  }[]
}

export interface IssuerInfo extends IssuerSettings {
  readonly name: string
  readonly bindings: readonly IssuerBinding[]
}

/** `setIssuer` adds an issuer, or changes its settings and keeps its bindings. */
export type IssuerChange = { readonly issuer: string } & (
  | ({ readonly action: 'setIssuer' } & IssuerSettings)
  | { readonly action: 'deleteIssuer' }
  | ({ readonly action: 'bind' | 'unbind' } & IssuerBinding)
)

const FIELDS: Readonly<Record<IssuerChange['action'], readonly string[]>> = Object.freeze({
  setIssuer: ['url', 'audience', 'jwksUrl', 'jwks', 'ca', 'kubernetes'],
  deleteIssuer: [],
  bind: ['role', 'claims'],
  unbind: ['role', 'claims'],
})

const RULE_FIELDS = new Set(['name', 'value', 'isPrefix'])

export function isIssuerChange(change: { readonly action: string }): change is IssuerChange {
  return Object.hasOwn(FIELDS, change.action)
}

/** Throws InvalidArgumentError. */
export function toWireIssuer(change: IssuerChange): Issuer {
  checkOptions(change, new Set(['action', 'issuer', ...FIELDS[change.action]]))
  const base = { ...NO_ISSUER, name: text('issuer', change.issuer) }
  if (change.action === 'deleteIssuer') return base
  if (change.action !== 'setIssuer') {
    if (!Array.isArray(change.claims))
      throw new InvalidArgumentError('claims must be a list of { name, value }')
    const claims = change.claims.map((rule: IssuerBinding['claims'][number]) => {
      const { name, value, isPrefix } = checkOptions(rule, RULE_FIELDS) ?? {}
      return {
        name: text("a claim's name", name),
        value: text("a claim's value", value),
        isPrefix: isPrefix === true,
      }
    })
    const binding = { role: text('role', change.role), claims }
    const problem = change.action === 'bind' ? bindingProblem(binding) : undefined
    if (problem !== undefined) throw new InvalidArgumentError(problem)
    return { ...base, bindings: [binding] }
  }
  const { url, audience, jwksUrl = '', jwks, ca, kubernetes } = change
  return {
    ...base,
    url: text('url', url),
    audience: text('audience', audience),
    jwksUrl: text('jwksUrl', jwksUrl),
    jwks: jwks ? parsed('the key set', () => publicKeySet(jwks)) : '',
    ca: ca ? parsed('the CA', () => certificatesIn(ca).join('')) : '',
    kubernetes: kubernetes === true,
  }
}

/** Says why a binding may admit more tokens than its author meant. */
export function bindingWarning({ role, claims }: IssuerBinding): string | undefined {
  const rules = claims.map((rule) => ({ ...rule, isPrefix: rule.isPrefix === true }))
  return bindingProblem({ role, claims: rules }) ?? rules.map(ruleWarning).find(Boolean)
}

function ruleWarning({ name, value, isPrefix }: ClaimRule): string | undefined {
  if (value === '')
    return `the rule for ${name} has no value, so it matches the tokens in which that claim is empty`
  if (isPrefix && /[:@].*[a-z\d]$/i.test(value))
    return `the prefix "${value}" also matches "${value}-other". End it with a separator, or bind the whole value`
  return undefined
}

function text(name: string, value: unknown): string {
  if (typeof value === 'string') return value
  throw new InvalidArgumentError(`${name} must be a string`)
}

function parsed(what: string, parse: () => string): string {
  try {
    return parse()
  } catch (error) {
    // A syntax error quotes the text, which may be a private key.
    const problem = error instanceof SyntaxError ? 'it is not JSON' : (error as Error).message
    throw new InvalidArgumentError(`${what} cannot be used: ${problem}`)
  }
}

/** A secret must not end up in the log and in every backup. */
function publicKeySet(json: string): string {
  const { keys } = Object(JSON.parse(json)) as { keys?: object[] }
  if (!Array.isArray(keys) || keys.length === 0) throw new Error('expected {"keys": […]}')
  if (keys.some((key) => ['d', 'k', 'priv'].some((secret) => secret in key)))
    throw new Error('it must have only public keys')
  return JSON.stringify({ keys })
}
