import { createHash } from 'node:crypto'
import type { AccessChange, AccessTable } from '../../wire/access/access-control.ts'
import { type ErrorDetail, invalid } from '../../wire/errors/error-detail.ts'
import { type Binding, binding, isSecureUrl, type Issuer } from '../../wire/access/issuers.ts'
import { OldLevel } from '../old-levels.ts'

export const ISSUER_ACTIONS: ReadonlySet<string> = new Set(['setIssuer', 'deleteIssuer', 'bind', 'unbind'])

/** Every node fetches the keys of each. */
const MAX_ISSUERS = 100

/** It cannot contain the `#` that ends it in the name of an identity. */
const ISSUER_NAME = /^[A-Za-z0-9][\w.-]{0,31}$/

const PRINTABLE = /^[ -~]{1,512}$/

const IDS = new WeakMap<Binding, string>()

/** Identifies a binding in log entries. It depends only on what the binding means, so it survives a restore. */
export function bindingId({ name, url }: Issuer, each: Binding): string {
  let id = IDS.get(each)
  id ??= createHash('sha256')
    .update(`${name} ${url} `)
    .update(binding.encode(each))
    .digest('base64url')
    .slice(0, 16)
  IDS.set(each, id)
  return id
}

/** The issuer whose identities a user of this name could be mistaken for. */
export function issuerOfName({ issuers = [] }: AccessTable, user: string): Issuer | undefined {
  return issuers.find(({ name }) => user.startsWith(`${name}#`))
}

/** Returns the issuers after a change, or a refusal. The caller checks the role of a binding. */
export function issuersAfter(
  table: AccessTable,
  { action, issuer }: AccessChange,
  featureLevel: number,
): Issuer[] | ErrorDetail {
  if (issuer === undefined) return invalid(`${action} requires an issuer`)
  const { issuers = [] } = table
  const existing = issuers.find(({ name }) => name === issuer.name)
  const others = issuers.filter((each) => each !== existing)
  const withIssuer = (next: Issuer): Issuer[] => [...others, next].sort((a, b) => (a.name < b.name ? -1 : 1))
  if (action === 'setIssuer') {
    const mayChangeUrl = featureLevel >= OldLevel.SignedTokens && existing?.bindings.length === 0
    const problem =
      issuerProblem(issuer) ?? conflictOf(issuer, mayChangeUrl ? undefined : existing, others, table)
    return problem === undefined
      ? withIssuer({ ...issuer, bindings: existing?.bindings ?? [] })
      : invalid(problem)
  }
  if (existing === undefined)
    return invalid(`there is no issuer ${JSON.stringify(issuer.name.slice(0, 128))}`)
  if (action === 'deleteIssuer') return others
  const [given, another] = issuer.bindings
  if (given === undefined || another !== undefined) return invalid(`${action} requires exactly one binding`)
  if (given.claims.length === 0 || given.claims.some(({ name }) => name === ''))
    return invalid('a binding requires at least one claim, and each claim a name')
  // The order of the rules has no meaning.
  const claims = given.claims.toSorted((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1))
  const changed = { role: given.role, claims }
  const bindings = existing.bindings.filter(
    (each) => bindingId(existing, each) !== bindingId(existing, changed),
  )
  if (action === 'bind') return withIssuer({ ...existing, bindings: [...bindings, changed] })
  return bindings.length < existing.bindings.length
    ? withIssuer({ ...existing, bindings })
    : invalid(`${existing.name} has no binding with exactly this role and these claims`)
}

function issuerProblem({ name, url, audience, jwksUrl, jwks, kubernetes }: Issuer): string | undefined {
  if (!ISSUER_NAME.test(name))
    return 'the name of an issuer must have 1 to 32 letters, digits, dots, dashes and underscores'
  if (!PRINTABLE.test(url) || !PRINTABLE.test(audience))
    return 'an issuer requires a URL and an audience, each of up to 512 ASCII characters'
  if ([jwksUrl, jwks, kubernetes].filter(Boolean).length > 1)
    return 'an issuer can have only one source of keys'
  if (jwks !== '' || kubernetes || (PRINTABLE.test(jwksUrl || url) && isSecureUrl(jwksUrl || url)))
    return undefined
  return 'keys can only be fetched from an https:// address, or over http:// from a loopback address'
}

function conflictOf(
  issuer: Issuer,
  existing: Issuer | undefined,
  others: readonly Issuer[],
  table: AccessTable,
): string | undefined {
  if (existing !== undefined && existing.url !== issuer.url)
    return `the bindings of ${existing.name} are for ${existing.url}: delete the issuer first, or choose another name`
  const twin = others.find(({ url, audience }) => url === issuer.url && audience === issuer.audience)
  if (twin !== undefined) return `the issuer ${twin.name} has the same URL and audience`
  const user = table.users.find(({ name }) => name.startsWith(`${issuer.name}#`))
  if (user !== undefined)
    return `the user ${user.name} could be mistaken for an identity of this issuer: choose another name`
  return others.length < MAX_ISSUERS ? undefined : `there can be at most ${MAX_ISSUERS} issuers`
}
