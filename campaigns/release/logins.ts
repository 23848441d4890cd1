// Callers with each kind of Balsa's own tokens. None of them may be refused at any moment of an upgrade.
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaClient } from '../../src/index.ts'

const TIMEOUT_MS = 30_000
const PAUSE_MS = 20

/** A stopping node closes its connections, and one without a leader responds with this. Neither refuses a token. */
const HTTP_UNAVAILABLE = 503

interface Password {
  readonly user: string
  readonly password: string
}

/** Uses tokens from before the upgrade, and new ones from each node on every node. Resolves to the number of calls. */
export async function keepLoggingIn(
  endpoints: readonly string[],
  login: Password,
  isDone: () => boolean,
): Promise<number> {
  await using issuer = new BalsaClient({ endpoints, login, timeoutMs: TIMEOUT_MS })
  const withToken = async (): Promise<BalsaClient> =>
    new BalsaClient({ endpoints, login: { token: (await issuer.issueToken()).token }, timeoutMs: TIMEOUT_MS })
  const authenticate = async (endpoint: string): Promise<string | undefined> =>
    (await post(endpoint, 'auth/authenticate', { name: login.user, password: login.password }))?.token
  const [early, earlyEtcdToken] = await Promise.all([withToken(), authenticate(endpoints.at(-1)!)])
  await using earlyClient = early
  assert.ok(earlyEtcdToken)
  await using lock = await earlyClient.lock('logins', { ttlMs: TIMEOUT_MS })
  let calls = 0
  for (let round = 0, isLast = false; !isLast; round++) {
    isLast = isDone()
    await using freshClient = await withToken()
    assert.equal(await earlyClient.increment('rounds'), 2 * round + 1)
    assert.equal(await freshClient.increment('rounds'), 2 * round + 2)
    const tokens: (string | undefined)[] = [
      earlyEtcdToken,
      await authenticate(endpoints[round % endpoints.length]!),
    ].filter(Boolean)
    const read = { key: btoa('rounds'), serializable: round % 2 === 0 }
    const responses = await Promise.all(
      endpoints.flatMap((endpoint) => tokens.map((token) => post(endpoint, 'kv/range', read, token))),
    )
    const served = responses.filter(Boolean).length
    if (isLast) assert.equal(served, 2 * endpoints.length)
    calls += 2 + served
    await sleep(PAUSE_MS)
  }
  lock.signal.throwIfAborted()
  return calls
}

/** Calls etcd's JSON API. Resolves to undefined if the node is unavailable. */
async function post(
  endpoint: string,
  path: string,
  body: object,
  token?: string,
): Promise<{ token?: string } | undefined> {
  const request: RequestInit = {
    method: 'POST',
    body: JSON.stringify(body),
    headers: token ? { authorization: token } : {},
  }
  const response = await fetch(`http://${endpoint}/v3/${path}`, request).catch(() => undefined)
  const text = await response?.text().catch(() => undefined)
  if (text === undefined || response!.status === HTTP_UNAVAILABLE) return undefined
  assert.ok(response!.ok, `${endpoint} refused ${path}: ${text}`)
  return JSON.parse(text) as { token?: string }
}
