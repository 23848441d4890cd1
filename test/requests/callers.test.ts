import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ANY_USER } from '../../src/kv/access/permissions.ts'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { NO_TOKENS } from '../../src/kv/access/tokens.ts'
import { Callers } from '../../src/requests/callers.ts'
import { hashPassword } from '../../src/wire/access/access-control.ts'
import { signedToken, signingKeyOf } from '../../src/wire/access/token.ts'
import { INVALID_LOGIN } from '../../src/kv/access/identity.ts'

const basicAuth = (text: string) => ({ authorization: `Basic ${Buffer.from(text).toString('base64')}` })

describe("a node's callers", () => {
  it('are all authenticated by a correct password, however many arrive concurrently', async () => {
    const password = await hashPassword('pw')
    const users = [{ name: 'web', password, roles: [] }]
    const callers = new Callers({
      accessControl: new AccessControl({ enabled: true, changes: 1, roles: [], users }),
    })
    const names = await Promise.all(
      Array.from({ length: 3000 }, async () => callers.userOf(basicAuth('web:pw'))),
    )
    assert.deepEqual([...new Set(names)], ['web'])
    assert.equal(callers.userOf(basicAuth('web:pw')), 'web', 'from now on without a check')
    assert.equal(await callers.userOf(basicAuth('web:other')), INVALID_LOGIN)
  })

  it('have at most two new passwords hashed at a time, with a bounded queue', async () => {
    const callers = new Callers({ accessControl: AccessControl.NONE }, 1)
    const hashes = await Promise.all(['a', 'b', 'c', 'd'].map((password) => callers.hash(password)))
    assert.deepEqual(
      hashes.map((hash) => hash?.length),
      [50, 50, 50, undefined],
    )
  })

  it('are authenticated immediately by a token, until it expires or the password changes', (t) => {
    const stored = Buffer.alloc(50, 1)
    const { id, privateKey, publicKey } = signingKeyOf(Buffer.alloc(32, 1))
    const origin = { ids: ['a'], keys: [id], cluster: Buffer.alloc(0), index: 0 }
    const source = {
      accessControl: new AccessControl({
        enabled: true,
        changes: 1,
        roles: [],
        users: [{ name: 'web', password: stored, roles: [] }],
        tokens: { ...NO_TOKENS, keys: [{ id, node: 'n1', publicKey, retiredAtMs: 0, isWithdrawn: false }] },
      }),
    }
    const callers = new Callers(source)
    const bearer = (endsInMs: number) => ({
      authorization: `Bearer ${signedToken({ name: 'web', expiresAtMs: Date.now() + endsInMs }, stored, origin, privateKey)}`,
    })
    const answerTo = (basicAuth: { authorization: string }): string | undefined =>
      source.accessControl.refusalOf(callers.userOf(basicAuth) as string, ANY_USER)?.message
    assert.equal(callers.userOf(bearer(60_000)), 'web')
    assert.ok(callers.expiryOf(bearer(60_000)) < Date.now() + 60_001)
    assert.equal(callers.expiryOf(basicAuth('web:pw')), Infinity)
    assert.equal(answerTo(bearer(60_000)), undefined)
    assert.equal(answerTo(bearer(-2000)), 'the token has expired: request a new one')
    const known = bearer(60_000)
    assert.equal(callers.userOf(known), 'web')
    t.mock.timers.enable({ apis: ['Date'], now: Date.now() + 61_000 })
    assert.equal(answerTo(known), 'the token has expired: request a new one')
    t.mock.timers.reset()
    source.accessControl = new AccessControl({
      ...source.accessControl.table,
      users: [{ name: 'web', password: Buffer.alloc(50, 2), roles: [] }],
    })
    for (const each of [bearer(60_000), known])
      assert.match(answerTo(each)!, /^the token is invalid, or its user's password has changed/)
    assert.match(answerTo({ authorization: 'Bearer ' })!, /^the token is invalid/)
  })

  it('get a retryable error, not a wrong-password error, if too many passwords are queued', async () => {
    const password = await hashPassword('pw')
    const accessControl = new AccessControl({
      enabled: true,
      changes: 1,
      roles: [],
      users: [{ name: 'web', password, roles: [] }],
    })
    const callers = new Callers({ accessControl }, 5)
    for (let i = 0; i < 5; i++) void callers.userOf(basicAuth(`web:guess ${i}`))
    const user = await callers.userOf(basicAuth('web:pw'))
    assert.equal(accessControl.refusalOf(user, { read: [], write: [] })?.code, 'RESOURCE_EXHAUSTED')
  })
})
