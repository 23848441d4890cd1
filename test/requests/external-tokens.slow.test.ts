import assert from 'node:assert/strict'
import { createPublicKey } from 'node:crypto'
import { describe, it } from 'node:test'
import { SignJWT, UnsecuredJWT } from 'jose'
import { pino } from 'pino'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { externalIdentity, INVALID_LOGIN, nameOf } from '../../src/kv/access/identity.ts'
import { bindingId } from '../../src/kv/access/issuers.ts'
import { ANY_USER } from '../../src/kv/access/permissions.ts'
import { Callers } from '../../src/requests/callers.ts'
import { ExternalTokens } from '../../src/requests/issuers/external-tokens.ts'
import { MIN_INTERVAL_MS, REFRESH_MS } from '../../src/requests/issuers/issuer-keys.ts'
import { type ClaimRule, type Issuer, NO_ISSUER } from '../../src/wire/access/issuers.ts'
import { AUDIENCE, IdentityProvider } from '../support/identity-provider.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { Authority } from '../support/tls/authority.ts'
import { until } from '../support/until.ts'
import { fetchKeySet } from '../../src/config/issuer-key-source.ts'
import { findSigner } from '../../src/requests/issuers/verify.ts'

const rule = (name: string, value: string, isPrefix = false): ClaimRule => ({ name, value, isPrefix })

/** The part of a node that identifies callers, with an issuer `sso` that gives `web` the root role. */
class Verifier {
  readonly clock = new ManualClock()
  accessControl = AccessControl.NONE
  log = ''
  readonly tokens = new ExternalTokens(this, {
    clock: this.clock,
    logger: pino({}, { write: (line) => (this.log += line) }),
    fetchKeySet,
    findSigner,
    file: undefined,
    fetchFromPeers: () => Promise.resolve([]),
    isCaughtUp: () => true,
  })
  readonly callers = new Callers(this, undefined, this.tokens)
  readonly #url: string

  constructor({ url }: IdentityProvider, settings: Partial<Issuer> = {}) {
    this.#url = url
    this.trust(settings)
  }

  trust(...settings: Partial<Issuer>[]): void {
    const bindings = [{ role: 'root', claims: [rule('sub', 'web')] }]
    const base = { ...NO_ISSUER, name: 'sso', url: this.#url, audience: AUDIENCE, bindings }
    const issuers = settings.map((each) => ({ ...base, ...each }))
    const users = [{ name: 'root', password: new Uint8Array(), roles: ['root'] }]
    this.accessControl = new AccessControl({ enabled: true, changes: 1, users, roles: [], issuers })
  }

  isImmediate(token: string): boolean {
    return !(this.callers.userOf({ authorization: `Bearer ${token}` }) instanceof Promise)
  }

  /** The caller's name, or the refusal. */
  async answer(token: string): Promise<string | undefined> {
    const identity = await this.callers.userOf({ authorization: `Bearer ${token}` })
    const refusal = this.accessControl.refusalOf(identity, ANY_USER)
    return refusal ? `${refusal.code}: ${refusal.message}` : nameOf(identity)
  }

  async advance(ms: number): Promise<void> {
    await this.clock.advance(ms)
    this.tokens.tick()
  }
}

describe("an issuer's token", { concurrency: true }, () => {
  it('is checked once, with keys that are discovered', async () => {
    await using provider = await IdentityProvider.start()
    const verifier = new Verifier(provider)
    const token = await provider.token()
    const answers = await Promise.all(Array.from({ length: 2000 }, () => verifier.answer(token)))
    assert.deepEqual([...new Set(answers)], ['sso#web'])
    assert.deepEqual([verifier.isImmediate(token), provider.fetches], [true, 1])
  })

  it('is refused with the reason', async () => {
    await using provider = await IdentityProvider.start()
    const verifier = new Verifier(provider, { jwks: JSON.stringify({ keys: [provider.publicKey] }) })
    const now = Math.floor(Date.now() / 1000)
    const { kid } = provider.publicKey
    const pem = createPublicKey({ key: provider.publicKey, format: 'jwk' }).export({
      type: 'spki',
      format: 'pem',
    })
    const hmac = new SignJWT(provider.claims()).setProtectedHeader({ alg: 'HS256', kid: kid! })
    const [header, , signature] = (await provider.token()).split('.')
    const altered = `${header}.${(await provider.sign({ sub: 'other' })).split('.')[1]}.${signature}`
    for (const [token, reason] of [
      [provider.token('other'), /its audience must be "balsa"/],
      [provider.sign({ aud: undefined }), /its audience must be/],
      [provider.sign({ iss: `${provider.url}/other` }), /iss claim is not the URL of any issuer/],
      [provider.sign({ exp: now - 1 }), /it has expired/],
      [provider.sign({ exp: now - 3600 }), /it has expired/],
      [provider.sign({ exp: undefined }), /its exp claim is missing/],
      [provider.sign({ nbf: now + 300 }), /not valid yet/],
      [provider.sign({ sub: undefined }), /its sub claim/],
      [provider.sign({ sub: 'web\x1fid' }), /its sub claim/],
      [new UnsecuredJWT(provider.claims()).encode(), /must be signed with one of RS256/],
      [hmac.sign(Buffer.from(pem)), /must be signed with one of RS256/],
      [altered, /its signature is invalid/],
      [provider.sign({ padding: 'x'.repeat(10_000) }), /more than 12288 characters/],
    ] as const) {
      const answer = await verifier.answer(await token)
      assert.match(answer!, /^UNAUTHENTICATED/)
      assert.match(answer!, reason)
    }
  })

  it('expires while it is cached', async () => {
    await using provider = await IdentityProvider.start()
    const verifier = new Verifier(provider)
    assert.equal(await verifier.answer(await provider.token()), 'sso#web')
    const exp = Date.now() / 1000 + 1.5
    const token = await provider.sign({ exp })
    await until('the expiry', async () => (await verifier.answer(token))!.includes('expired'))
    assert.ok(Date.now() >= exp * 1000)
  })

  it('cannot bring its own key, or an address for one', async () => {
    await using provider = await IdentityProvider.start()
    await using other = await IdentityProvider.start()
    const verifier = new Verifier(provider, { jwks: JSON.stringify({ keys: [provider.publicKey] }) })
    const header = { jku: `${other.url}/jwks`, x5u: `${other.url}/jwks`, jwk: other.publicKey }
    const token = await other.sign({ iss: provider.url }, header)
    assert.match((await verifier.answer(token))!, /not signed with any of that issuer's keys/)
    assert.equal(await verifier.answer(await provider.token()), 'sso#web')
    assert.deepEqual([other.fetches, provider.fetches], [0, 0])
  })

  it('gets the roles of the bindings whose rules it all satisfies', async () => {
    await using provider = await IdentityProvider.start()
    const verifier = new Verifier(provider)
    const token = await provider.sign({
      groups: ['shop', 'team-blue'],
      verified: true,
      'kubernetes.io': { namespace: 'shop' },
    })
    for (const [claims, isMatch] of [
      [[rule('groups', 'shop')], true],
      [[rule('groups', 'team-')], false],
      [[rule('groups', 'team-', true)], true],
      [[rule('groups', 'shop'), rule('sub', 'other')], false],
      [[rule('verified', 'true'), rule('kubernetes.io.namespace', 'shop')], true],
      [[rule('kubernetes.io', '', true)], false],
      [[rule('missing', '', true)], false],
      [[rule('constructor.name', 'Object')], false],
    ] as const) {
      verifier.trust({ bindings: [{ role: 'root', claims }] })
      const expected = isMatch ? /^sso#web$/ : /^PERMISSION_DENIED.*no binding gives sso#web a role/
      assert.match((await verifier.answer(token))!, expected, JSON.stringify(claims))
    }
    assert.equal(provider.fetches, 1)
  })

  it("has none of another issuer's roles, and no certificate passes for it", async () => {
    await using provider = await IdentityProvider.start()
    await using other = await IdentityProvider.start()
    const verifier = new Verifier(provider)
    verifier.trust({}, { name: 'other', url: other.url, bindings: [] })
    assert.match((await verifier.answer(await other.token()))!, /no binding gives other#web/)
    const issuer = verifier.accessControl.table.issuers![0]!
    const peerName = externalIdentity('sso', 'web', [bindingId(issuer, issuer.bindings[0]!)])
    assert.ok(verifier.accessControl.knows(peerName))
    assert.equal(verifier.callers.userOf({ peerName }), INVALID_LOGIN)
  })
})

describe("an issuer's keys", { concurrency: true }, () => {
  it('are fetched again for a new key, and in the background to drop a withdrawn one', async () => {
    await using provider = await IdentityProvider.start()
    const verifier = new Verifier(provider)
    const old = await provider.token()
    assert.equal(await verifier.answer(old), 'sso#web')
    await provider.rotate()
    await verifier.advance(MIN_INTERVAL_MS)
    assert.equal(await verifier.answer(await provider.token()), 'sso#web')
    assert.equal(await verifier.answer(old), 'sso#web')

    await provider.rotate({ keepsOldKeys: false })
    await verifier.advance(REFRESH_MS)
    await until('the refresh', () => verifier.log.match(/loaded the keys/g)?.length === 3)
    const answer = verifier.answer(old)
    await until('the refusal', async () => (await verifier.advance(500), verifier.isImmediate(old)))
    assert.match((await answer)!, /not signed with any/)
  })

  it('are fetched at a bounded rate, however many tokens name unknown ones', async () => {
    await using provider = await IdentityProvider.start()
    const verifier = new Verifier(provider)
    await verifier.answer(await provider.token())
    const tokens = await Promise.all(Array.from({ length: 50 }, (_, i) => provider.sign({}, { kid: `${i}` })))
    let refused = 0
    for (const token of tokens) void verifier.answer(token).then(() => refused++)
    assert.equal(await verifier.answer(await provider.token()), 'sso#web', 'a known key does not wait')
    assert.deepEqual([refused, provider.fetches], [0, 1])
    await verifier.advance(MIN_INTERVAL_MS)
    await until('the refusals', () => refused === tokens.length)
    assert.equal(provider.fetches, 2)
  })

  it('stay in use, without a delay, while the issuer hangs', async () => {
    await using provider = await IdentityProvider.start()
    const verifier = new Verifier(provider, { jwksUrl: `${provider.url}/jwks` })
    await verifier.answer(await provider.token())
    provider.isHanging = true
    await verifier.advance(REFRESH_MS)
    await until('the request', () => provider.fetches === 2)
    assert.equal(await verifier.answer(await provider.sign({ jti: 'during' })), 'sso#web')
    await verifier.advance(4000)
    await until('the warning', () => verifier.log.includes('no response within 4000 ms'))
    assert.equal(await verifier.answer(await provider.sign({ jti: 'after' })), 'sso#web')
  })

  it('come only from a server that the CA vouches for', async () => {
    const authority = await Authority.create()
    await using provider = await IdentityProvider.start(await authority.issue('sso'))
    const token = await provider.sign()
    assert.match((await new Verifier(provider).answer(token))!, /^UNAVAILABLE: cannot fetch.*certificate/)
    assert.equal(await new Verifier(provider, { ca: authority.ca }).answer(token), 'sso#web')
  })

  it('are not taken from the discovery document of another issuer', async () => {
    await using provider = await IdentityProvider.start()
    const url = `${provider.url}/`
    const answer = await new Verifier(provider, { url }).answer(await provider.sign({ iss: url }))
    assert.match(answer!, /its discovery document is for/)
  })
})
