import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AccessControl } from '../../../src/kv/access/access-control.ts'
import { applyAccessChange, MAX_ACCESS_CONTROL_BYTES } from '../../../src/kv/access/changes.ts'
import {
  type CallerIdentity,
  EXPIRED_TOKEN,
  INVALID_TOKEN,
  REVOKED_TOKEN,
  unauthenticated,
} from '../../../src/kv/access/identity.ts'
import {
  applyTokenChange,
  isExpiryDue,
  MAX_REVOCATIONS,
  MAX_REVOCATIONS_PER_USER,
  MAX_TOKEN_KEYS,
  withOldTokens,
} from '../../../src/kv/access/tokens.ts'
import { OLDEST_LEVEL } from '../../../src/kv/feature-level.ts'
import type { HeldLease } from '../../../src/kv/types.ts'
import { Callers } from '../../../src/requests/callers.ts'
import { MAX_BAD_SIGNATURES } from '../../../src/requests/tokens/verifier.ts'
import { type AccessTable, NO_CHANGE } from '../../../src/wire/access/access-control.ts'
import type { Revocation, TokenChange } from '../../../src/wire/access/token-table.ts'
import {
  isTokenLease,
  MAX_TOKEN_TTL_MS,
  parseToken,
  signedToken,
  signingKeyOf,
  type TokenClaims,
  type TokenOrigin,
} from '../../../src/wire/access/token.ts'
import { forgedToken, macWith } from '../../support/forged-token.ts'
import { assertKeepsNoPools } from '../../support/garbage.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const NOW = 1_800_000_000_000
const END = NOW + 60_000
const ANNE = { name: 'Anne: ë.', expiresAtMs: END }
const [HASH, OTHER_HASH] = [Buffer.alloc(50, 1), Buffer.alloc(50, 2)]
const [KEY, OTHER_KEY] = [signingKeyOf(Buffer.alloc(32, 1)), signingKeyOf(Buffer.alloc(32, 2))]
const CLUSTER = Buffer.alloc(8, 7)

function signed(claims: TokenClaims, origin: Partial<TokenOrigin> = {}, key = KEY): string {
  return signedToken(
    claims,
    HASH,
    { ids: ['a'], keys: [key.id], cluster: CLUSTER, index: 1, ...origin },
    key.privateKey,
  )
}

/** A node of a cluster that has just been upgraded, so its state still has `acceptsOld`. */
class Node {
  nowMs = NOW
  lease: bigint | undefined
  accessControl = AccessControl.NONE
  readonly machine = {
    applied: { index: 1 },
    lineage: { identity: CLUSTER },
    leases: { find: (id: bigint) => (id === this.lease ? ({} as HeldLease) : undefined) },
  }
  readonly clock = Object.assign(new ManualClock(), { timeOfDay: () => this.nowMs })
  readonly callers = new Callers(this, undefined, undefined, this.clock)

  constructor() {
    this.setPassword(HASH)
    this.accessControl = withOldTokens(this.accessControl)
    this.addKey(KEY)
  }

  set(fields: Partial<AccessTable>): void {
    this.accessControl = new AccessControl({ ...this.accessControl.table, ...fields })
  }

  setPassword(password: Uint8Array, name = ANNE.name): void {
    this.set({
      enabled: true,
      users: [
        { name, password, roles: [] },
        { name: 'ben', password: HASH, roles: [] },
      ],
    })
  }

  /** Returns false if the change is refused. */
  apply(action: string, details: Partial<TokenChange> = {}): boolean {
    const change = { ...NO_CHANGE, action, tokens: { atMs: this.nowMs, ...details } }
    const next = applyTokenChange(this.accessControl, change, (id) => id === this.lease)
    if (next instanceof AccessControl) this.accessControl = next
    return next instanceof AccessControl
  }

  addKey({ id, publicKey }: typeof KEY, node = 'n1'): boolean {
    return this.apply('addTokenKey', { key: { id, node, publicKey, retiredAtMs: 0, isWithdrawn: false } })
  }

  revoke(id: string, fields: Partial<Revocation> = {}): boolean {
    return this.apply('revokeToken', {
      revocation: { id, account: '', keepUntilMs: END, lease: 0n, ...fields },
    })
  }

  userOf(token: string): CallerIdentity | Promise<CallerIdentity> {
    return this.callers.userOf({ authorization: `Bearer ${token}` })
  }
}

describe('a token', () => {
  const token = signed(ANNE)

  it('identifies its user until the expiry in its second field', () => {
    assert.match(token, new RegExp(`^[\\w-]+\\.${END / 1000}\\.[\\w-]+$`))
    const node = new Node()
    node.nowMs = END - 1
    assert.equal(node.userOf(token), ANNE.name)
    node.nowMs = END
    assert.equal(node.userOf(token), EXPIRED_TOKEN)
  })

  it("keeps no views of Node's buffer pool while it is cached", async () => {
    const node = new Node()
    await assertKeepsNoPools((i) => {
      assert.equal(node.userOf(signed({ ...ANNE, expiresAtMs: END + i * 1000 })), ANNE.name)
      return node
    })
  })

  it('lives as long as its lease if it is renewable', () => {
    const [node, renewable] = [new Node(), signed({ ...ANNE, isRenewable: true })]
    node.lease = node.callers.tokenOf({ authorization: `Bearer ${renewable}` })!.lease!
    assert.ok(isTokenLease(node.lease) && node.lease < 2n ** 63n)
    node.nowMs = END
    assert.equal(node.userOf(renewable), ANNE.name)
    node.lease = undefined
    assert.equal(node.userOf(renewable), EXPIRED_TOKEN)
  })

  it('ends with its password or its user', () => {
    for (const [password, name] of [[OTHER_HASH], [Buffer.alloc(0)], [HASH, 'another']] as const) {
      const node = new Node()
      assert.equal(node.userOf(token), ANNE.name)
      node.setPassword(password, name)
      assert.equal(node.userOf(token), INVALID_TOKEN)
    }
  })

  it('is invalid if any part is changed', () => {
    const node = new Node()
    node.machine.applied.index = Infinity
    const letters = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_'
    const changed = [...token].flatMap((letter, at) => [
      token.slice(0, at) + letters[(letters.indexOf(letter) + 1) % 64]! + token.slice(at + 1),
      token.slice(0, at),
    ])
    const expiries = [token.replace('.', '.0'), token.replace(/\.\d+/, '$&+')]
    for (const text of [...changed, ...expiries, `${token}A`, `${token}.`, `${token}\n`])
      assert.equal(node.userOf(text), INVALID_TOKEN, text)
  })

  it('counts as revoked even after its expiry and a change of password', () => {
    for (const revoke of [
      (node: Node) => node.revoke(parseToken(token)!.ids[0]!),
      (node: Node) => node.apply('withdrawTokenKey', { keyId: KEY.id }),
    ]) {
      const node = new Node()
      assert.equal(node.userOf(token), ANNE.name)
      revoke(node)
      assert.equal(node.userOf(token), REVOKED_TOKEN)
      node.nowMs = END
      node.setPassword(OTHER_HASH)
      assert.equal(node.userOf(token), REVOKED_TOKEN)
    }
  })
})

describe('a node that checks tokens', () => {
  it('refuses one without a signature, and one that was issued with such a token, although 0.7.0 would not', () => {
    const node = new Node()
    assert.ok(node.accessControl.table.tokens!.acceptsOld)
    for (const mark of ['', '+'])
      assert.equal(node.userOf(forgedToken(ANNE.name, HASH, END, mark)), INVALID_TOKEN)
    // 0.7.0 lists the key of an unsigned parent as `old`.
    assert.equal(node.userOf(signed(ANNE, { ids: ['a', 'b'], keys: [KEY.id, 'old'] })), INVALID_TOKEN)
    assert.equal(node.userOf(signed(ANNE, { ids: ['a', 'b'] })), ANNE.name)
  })

  for (const [what, hash] of Object.entries({ 'a new password': OTHER_HASH, 'no password': Buffer.alloc(0) }))
    it(`refuses one whose MAC was updated for ${what}`, () => {
      const node = new Node()
      node.setPassword(hash)
      const token = parseToken(signed(ANNE))!
      const [name, expiry, encoded] = token.text.split('.')
      const proof = Buffer.from(encoded!, 'base64url')
      proof.set(macWith(hash, Buffer.concat([token.signed, token.signature])), proof.length - 32)
      assert.equal(node.userOf(`${name}.${expiry}.${proof.toString('base64url')}`), INVALID_TOKEN)
    })

  it('stops verifying a flood of bad signatures, but serves known tokens and other users', async () => {
    const node = new Node()
    assert.equal(node.userOf(signed(ANNE)), ANNE.name)
    const forged = signed(ANNE, { keys: [KEY.id] }, OTHER_KEY)
    for (let i = 0; i < MAX_BAD_SIGNATURES; i++) assert.equal(node.userOf(forged), INVALID_TOKEN)
    assert.equal(unauthenticated(await node.userOf(forged)).code, 'UNAVAILABLE')
    node.revoke('unrelated')
    assert.equal(node.userOf(signed(ANNE)), ANNE.name)
    assert.equal(node.userOf(signed({ ...ANNE, name: 'ben' })), 'ben')
    await node.clock.advance(1000)
    assert.equal(node.userOf(signed(ANNE, { ids: ['b'] })), ANNE.name)
  })

  it("waits for a key that it has not applied yet, but not for another cluster's", async () => {
    const node = new Node()
    assert.equal(node.userOf(signed(ANNE, { index: 2, cluster: Buffer.alloc(8) }, OTHER_KEY)), INVALID_TOKEN)
    const [early, late] = [signed(ANNE, { index: 2 }, OTHER_KEY), signed(ANNE, { index: 3 }, OTHER_KEY)]
    const timedOut = node.userOf(early)
    assert.equal(node.callers.expiryOf({ authorization: `Bearer ${early}` }), END)
    await node.clock.advance(2100)
    assert.equal(unauthenticated(await timedOut).code, 'UNAVAILABLE')
    assert.equal(node.userOf(early), await timedOut)
    const waiting = node.userOf(late)
    node.addKey(OTHER_KEY, 'n2')
    node.machine.applied.index = 3
    await node.clock.advance(100)
    assert.deepEqual([await waiting, node.userOf(early)], [ANNE.name, ANNE.name])
  })
})

describe('the table of keys and revocations', () => {
  it('keeps a retired key for 30 days, and a bounded number of them', () => {
    const node = new Node()
    node.addKey(OTHER_KEY)
    assert.equal(node.userOf(signed(ANNE)), ANNE.name)
    node.nowMs += MAX_TOKEN_TTL_MS
    assert.deepEqual(
      [-1, 0].map((ms) => isExpiryDue(node.accessControl.table.tokens!, node.nowMs + ms)),
      [false, true],
    )
    node.apply('expireTokenKeys')
    assert.equal(node.accessControl.tokenKey(KEY.id), undefined)
    for (let i = 0; i < MAX_TOKEN_KEYS; i++) node.addKey({ ...KEY, id: `${i}` }, 'n2')
    const { keys } = node.accessControl.table.tokens!
    assert.deepEqual([keys.length, keys[0]!.id, keys[1]!.id], [MAX_TOKEN_KEYS, OTHER_KEY.id, '1'])
  })

  it('limits each user, keeps room for administrators, and prunes only dead tokens', () => {
    const node = new Node()
    node.lease = 5n
    node.revoke('renewable', { lease: 5n })
    for (let i = 0; i < MAX_REVOCATIONS; i++) {
      if (i === MAX_REVOCATIONS_PER_USER) assert.ok(!node.revoke('more', { account: '0' }))
      assert.ok(node.revoke(`${i}`, { account: `${Math.floor(i / MAX_REVOCATIONS_PER_USER)}` }))
    }
    assert.deepEqual([node.revoke('more', { account: 'new' }), node.revoke('more')], [false, true])
    node.nowMs = END
    node.revoke('last', { account: '0' })
    const { table } = AccessControl.decode(node.accessControl.encoded)
    assert.deepEqual(
      table.tokens!.revocations.map(({ id }) => id),
      ['renewable', 'last'],
    )
  })

  it('does not count toward the size of users and roles', () => {
    const node = new Node()
    node.set({ roles: [{ name: 'r'.repeat(MAX_ACCESS_CONTROL_BYTES - 200), permissions: [] }] })
    assert.ok(node.addKey(OTHER_KEY) && node.revoke('a'))
    assert.ok(node.accessControl.size > MAX_ACCESS_CONTROL_BYTES)
    const change = { ...NO_CHANGE, action: 'addRole', role: 'a' }
    assert.ok(applyAccessChange(node.accessControl, change, OLDEST_LEVEL) instanceof AccessControl)
  })
})
