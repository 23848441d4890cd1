import { readFile } from 'node:fs/promises'
import type { Clock } from '../common/clock.ts'
import { type HttpOptions, LookupPendingError, sendRequest } from '../outbound/http-request.ts'
import { proxyFor } from '../outbound/proxy.ts'
import { isSecureUrl, type Issuer } from '../wire/access/issuers.ts'

const TIMEOUT_MS = 4000

/** The maximum number of timeouts during the host's first lookup. One silent name server costs five seconds. */
const MAX_LOOKUP_TIMEOUTS = 3

const MAX_DOCUMENT_BYTES = 1024 * 1024

/** A pod's own credentials. The path is fixed, so that no setting can make a node send any other file, or this one elsewhere. */
const SERVICE_ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount'

/** Resolves to an issuer's key set, as JSON. Follows no redirects. Rejects with a message for the operator. */
export async function fetchKeySet(
  { url, jwksUrl, jwks, ca, kubernetes }: Omit<Issuer, 'audience' | 'bindings' | 'name'>,
  clock: Clock,
): Promise<string> {
  if (jwks !== '') return jwks
  if (kubernetes) return fromApiServer(clock)
  const download = (address: string) => getByAnyRoute(address, ca || undefined, clock)
  if (jwksUrl !== '') return download(jwksUrl)
  const discovery = await download(`${url.replace(/\/$/, '')}/.well-known/openid-configuration`)
  const { issuer, jwks_uri: address } = JSON.parse(discovery) as Record<string, unknown>
  if (issuer !== url) throw new Error(`its discovery document is for ${JSON.stringify(issuer)}`)
  // A remote issuer must not point a node at its own loopback addresses.
  if (
    typeof address !== 'string' ||
    !isSecureUrl(address) ||
    (url.startsWith('https:') && !address.startsWith('https:'))
  )
    throw new Error('its discovery document has no https:// address for the keys')
  return download(address)
}

/** The API server is inside the cluster, where no proxy reaches. The token rotates, so it is read for each fetch. */
async function fromApiServer(clock: Clock): Promise<string> {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port = '443' } = process.env
  if (!host)
    throw new Error('this node does not run in Kubernetes: give the issuer its keys or their address')
  const [token, ca] = await Promise.all(
    ['token', 'ca.crt'].map((name) => readFile(`${SERVICE_ACCOUNT}/${name}`, 'utf8')),
  )
  const url = `https://${host.includes(':') ? `[${host}]` : host}:${port}/openid/v1/jwks`
  return get(url, { ca, proxy: undefined }, clock, { authorization: `Bearer ${token!.trim()}` })
}

/**
 * Tries the proxy, if there is one, and then a direct connection. The variables may have been set for S3 alone, with a
 * proxy that does not reach an internal issuer.
 */
async function getByAnyRoute(url: string, ca: string | undefined, clock: Clock): Promise<string> {
  let proxy: URL | undefined
  let proxyProblem = ''
  try {
    proxy = proxyFor(new URL(url), process.env)
    if (proxy !== undefined) return await get(url, { ca, proxy }, clock)
  } catch (error) {
    proxyProblem = `through the proxy${proxy ? ` ${proxy.origin}` : ''}: ${(error as Error).message}; directly: `
  }
  return get(url, { ca, proxy: undefined }, clock).catch((cause: Error) => {
    throw new Error(proxyProblem + cause.message, { cause })
  })
}

async function get(
  url: string,
  route: Pick<HttpOptions, 'ca' | 'proxy'>,
  clock: Clock,
  headers: Record<string, string> = {},
): Promise<string> {
  for (let timeouts = 1; ; timeouts++) {
    try {
      return await getOnce(url, route, clock, headers)
    } catch (error) {
      if (!(error instanceof LookupPendingError) || timeouts === MAX_LOOKUP_TIMEOUTS) throw error
    }
  }
}

async function getOnce(
  url: string,
  route: Pick<HttpOptions, 'ca' | 'proxy'>,
  clock: Clock,
  headers: Record<string, string>,
): Promise<string> {
  const timeout = new AbortController()
  const { signal } = timeout
  const timer = clock.after(TIMEOUT_MS, () => timeout.abort(new Error(`no response within ${TIMEOUT_MS} ms`)))
  try {
    const { status, body } = await sendRequest(
      new URL(url),
      { method: 'GET', headers, body: [] },
      { ...route, signal, idleTimeoutMs: TIMEOUT_MS, maxResponseBytes: MAX_DOCUMENT_BYTES, keepAlive: false },
    )
    if (status !== 200) throw new Error(`${url} returned HTTP ${status}`)
    return body.toString()
  } finally {
    timer.cancel()
  }
}
