import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AccessControl } from '../../../src/kv/access/access-control.ts'
import { NO_TOKENS } from '../../../src/kv/access/tokens.ts'
import type { Caller } from '../../../src/rpc/message-stream.ts'
import { concatParts } from '../../../src/rpc/message-framing.ts'
import type { UnaryCall } from '../../../src/rpc/unary-call.ts'
import { Callers } from '../../../src/requests/callers.ts'
import { tokenHandler } from '../../../src/api/balsa/token-service.ts'
import { hashPassword } from '../../../src/wire/access/access-control.ts'
import { signedToken, signingKeyOf, type TokenClaims } from '../../../src/wire/access/token.ts'
import { type ErrorDetail, refusal } from '../../../src/wire/errors/error-detail.ts'
import { issueTokenRequest, issueTokenResponse } from '../../../src/wire/unary/access-control.ts'
import { systemClock } from '../../../src/common/clock.ts'

const HOUR = 3600
const KEY = signingKeyOf(Buffer.alloc(32, 1))

function tokenOf(claims: TokenClaims, passwordHash: Uint8Array): string {
  const origin = { ids: ['a'], keys: [KEY.id], cluster: Buffer.alloc(8), index: 0 }
  return signedToken(claims, passwordHash, origin, KEY.privateKey)
}

function accessControlOf(passwords: Readonly<Record<string, Uint8Array>>, enabled = true): AccessControl {
  const users = Object.entries(passwords).map(([name, password]) => ({ name, password, roles: [] }))
  const keys = [{ id: KEY.id, node: 'n1', publicKey: KEY.publicKey, retiredAtMs: 0, isWithdrawn: false }]
  return new AccessControl({ enabled, changes: 1, roles: [], users, tokens: { ...NO_TOKENS, keys } })
}

/** A node that only issues tokens. */
class Issuer {
  servingGuard: { refusal: ErrorDetail | undefined } = { refusal: undefined }
  accessControl: AccessControl

  constructor(accessControl: AccessControl) {
    this.accessControl = accessControl
  }

  /** Resolves to the token and its expiry, or to the error message. */
  issue(caller: Caller, ttlSeconds = 0): Promise<{ token: string; expiresAtMs: number } | string> {
    return new Promise((resolve) => {
      const call: Partial<UnaryCall> = {
        ...caller,
        request: issueTokenRequest.encode({ ttlSeconds }),
        respond: (response) => resolve(issueTokenResponse.decode(concatParts(response))),
        fail: ({ details }) => resolve(details ?? ''),
      }
      const signer = { issue: async (claims: TokenClaims, hash: Uint8Array) => tokenOf(claims, hash) }
      tokenHandler({ replica: this, callers: new Callers(this), signer, clock: systemClock() }, () => {})(
        call as UnaryCall,
      )
    })
  }

  /** Resolves to the error message. */
  async refusalOf(caller: Caller, ttlSeconds = 0): Promise<string> {
    const answer = await this.issue(caller, ttlSeconds)
    return typeof answer === 'string' ? answer : assert.fail('there is a token')
  }

  userOf(token: string): TokenClaims | 'wrong' {
    const found = new Callers(this).tokenOf({ authorization: `Bearer ${token}` })
    return found ? { name: found.name, expiresAtMs: found.expiresAtMs } : 'wrong'
  }
}

const basic = (text: string) => ({ authorization: `Basic ${Buffer.from(text).toString('base64')}` })

describe('a token request', () => {
  it('issues a token for 12 hours, or for the requested duration', async () => {
    const issuer = new Issuer(accessControlOf({ web: await hashPassword('pw') }, false))
    for (const [wanted, seconds] of [
      [0, 12 * HOUR],
      [1, 1],
      [720 * HOUR, 720 * HOUR],
    ] as const) {
      const before = Date.now()
      const issued = await issuer.issue(basic('web:pw'), wanted)
      assert.ok(typeof issued === 'object')
      const lives = issued.expiresAtMs - before
      assert.ok(lives >= seconds * 1000 && lives < seconds * 1000 + 10_000, `${lives} ms`)
      assert.deepEqual(issuer.userOf(issued.token), { name: 'web', expiresAtMs: issued.expiresAtMs })
    }
    assert.match(await issuer.refusalOf(basic('web:pw'), 720 * HOUR + 1), /30 days/)
    assert.match(await issuer.refusalOf(basic('web:other')), /invalid user name or password/)
  })

  it('made with a token issues one that expires no later', async () => {
    const stored = Buffer.alloc(50, 1)
    const issuer = new Issuer(accessControlOf({ web: stored }))
    const endMs = (Math.floor(Date.now() / 1000) + HOUR) * 1000
    const bearer = { authorization: `Bearer ${tokenOf({ name: 'web', expiresAtMs: endMs }, stored)}` }
    assert.equal(((await issuer.issue(bearer)) as { expiresAtMs: number }).expiresAtMs, endMs)
  })

  it('is refused for an anonymous caller or a user without a password', async () => {
    const issuer = new Issuer(accessControlOf({ certified: Buffer.alloc(0), root: Buffer.alloc(50, 1) }))
    assert.match(await issuer.refusalOf({ peerName: 'certified' }), /certified has no password/)
    assert.match(await issuer.refusalOf({}), /authentication required/)
    assert.match(await issuer.refusalOf({ isNode: true }), /authentication required/)
    assert.match(await new Issuer(accessControlOf({})).refusalOf(basic('web:pw')), /no users/)
  })

  it('issues no token that outlives a password changed during verification', async () => {
    const issuer = new Issuer(accessControlOf({ web: await hashPassword('old') }))
    const asked = issuer.issue(basic('web:old'))
    issuer.accessControl = accessControlOf({ web: Buffer.alloc(50, 2) })
    const issued = await asked
    assert.ok(typeof issued === 'object')
    assert.equal(issuer.userOf(issued.token), 'wrong')
  })

  it("is refused by a node without the cluster's data", async () => {
    const issuer = new Issuer(AccessControl.NONE)
    issuer.servingGuard = { refusal: refusal('UNAVAILABLE', 'no data yet') }
    assert.match((await issuer.issue({})) as string, /no data yet/)
  })
})
