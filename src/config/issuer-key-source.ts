import { readFile } from 'node:fs/promises'
import type { IncomingMessage } from 'node:http'
import https from 'node:https'
import type { Clock } from '../clock.ts'
import { isSecureUrl, type Issuer } from '../wire/issuers.ts'

/** An import would also load Node's WebSocket client, which takes 6 MB. */
const http = process.getBuiltinModule('node:http')

const TIMEOUT_MS = 4000
const MAX_DOCUMENT_BYTES = 1024 * 1024

/** A pod's own credentials. The path is fixed, so that no setting can make a node send any other file, or this one elsewhere. */
const SERVICE_ACCOUNT = '/var/run/secrets/kubernetes.io/serviceaccount'

/** Resolves to an issuer's key set, as JSON. Follows no redirects. Rejects with a message for the operator. */
export async function fetchKeySet(
  { url, jwksUrl, jwks, ca, kubernetes }: Omit<Issuer, 'audience' | 'bindings' | 'name'>,
  clock: Clock,
): Promise<string> {
  if (jwks !== '') return jwks
  const timeout = new AbortController()
  const timer = clock.after(TIMEOUT_MS, () => timeout.abort(new Error(`no response within ${TIMEOUT_MS} ms`)))
  const options = { signal: timeout.signal, ...(ca !== '' && { ca }) }
  try {
    if (kubernetes) return await fromApiServer(timeout.signal)
    if (jwksUrl !== '') return await get(jwksUrl, options)
    const discovery = await get(`${url.replace(/\/$/, '')}/.well-known/openid-configuration`, options)
    const { issuer, jwks_uri: address } = JSON.parse(discovery) as Record<string, unknown>
    if (issuer !== url) throw new Error(`its discovery document is for ${JSON.stringify(issuer)}`)
    // A remote issuer must not point a node at its own loopback addresses.
    if (
      typeof address !== 'string' ||
      !isSecureUrl(address) ||
      (url.startsWith('https:') && !address.startsWith('https:'))
    )
      throw new Error('its discovery document has no https:// address for the keys')
    return await get(address, options)
  } catch (error) {
    throw timeout.signal.reason ?? error
  } finally {
    timer.cancel()
  }
}

async function fromApiServer(signal: AbortSignal): Promise<string> {
  const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port = '443' } = process.env
  if (!host)
    throw new Error('this node does not run in Kubernetes: give the issuer its keys or their address')
  const [token, ca] = await Promise.all(
    ['token', 'ca.crt'].map((name) => readFile(`${SERVICE_ACCOUNT}/${name}`, 'utf8')),
  )
  const url = `https://${host.includes(':') ? `[${host}]` : host}:${port}/openid/v1/jwks`
  return get(url, { signal, ca, headers: { authorization: `Bearer ${token!.trim()}` } })
}

async function get(url: string, options: https.RequestOptions): Promise<string> {
  const response = await new Promise<IncomingMessage>((resolve, reject) =>
    (url.startsWith('https:') ? https : http)
      .get(url, { ...options, agent: false }, resolve)
      .on('error', reject),
  )
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of response as AsyncIterable<Buffer>) {
    if ((bytes += chunk.length) > MAX_DOCUMENT_BYTES) throw new Error(`${url} returned more than 1 MiB`)
    chunks.push(chunk)
  }
  if (response.statusCode !== 200) throw new Error(`${url} returned HTTP ${response.statusCode}`)
  return Buffer.concat(chunks).toString()
}
