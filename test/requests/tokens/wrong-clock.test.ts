import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { inspect } from 'node:util'
import { ClockWitness, PROBATION_MS } from '../../../src/common/clock-witness.ts'
import { AccessControl, ROOT } from '../../../src/kv/access/access-control.ts'
import { applyTokenChange } from '../../../src/kv/access/tokens.ts'
import type { Replica } from '../../../src/replica/replica.ts'
import type { Request } from '../../../src/requests/request.ts'
import { loggedTokenChange } from '../../../src/requests/tokens/changes.ts'
import { type AccessChange, NO_CHANGE } from '../../../src/wire/access/access-control.ts'
import { MAX_TOKEN_TTL_MS, signedToken, signingKeyOf } from '../../../src/wire/access/token.ts'
import { SkewedClock } from '../../support/manual-clock.ts'

const START = Date.UTC(2027, 0)
const YEAR_MS = 365 * 86_400_000
const HASH = Buffer.alloc(50, 1)
const KEYS = [1, 2, 3].map((seed) => signingKeyOf(Buffer.alloc(32, seed)))

/** A leader whose store was last written at `START`, and whose node has the first key. */
class Leader {
  readonly clock = Object.assign(new SkewedClock(), { skewMs: START })
  /** The error of the other voters' clocks, if there are any. */
  majorityOffsetMs: number | undefined
  wallClock = this.#newWitness()
  readonly status = { role: 'leader', term: 1 }
  readonly machine = {
    applied: { term: 1 },
    readTimes: () => ({ spans: [{ earliestMs: START }] }),
    accessControl: new AccessControl({
      ...AccessControl.NONE.table,
      users: [{ name: 'ann', password: HASH, roles: [] }],
    }),
  }

  constructor() {
    this.addKey(0)
    this.pass(PROBATION_MS)
  }

  /** The ids of the revoked tokens, and the number of keys. */
  get kept(): [string[], number] {
    const { revocations, keys } = this.machine.accessControl.table.tokens!
    return [revocations.map(({ id }) => id), keys.length]
  }

  setClock(offsetMs: number, isRestart = false): void {
    this.clock.skewMs = START + offsetMs
    if (isRestart) this.wallClock = this.#newWitness()
    this.wallClock.sample()
  }

  pass(milliseconds: number): void {
    this.clock.pass(milliseconds)
    this.change({ action: 'expireTokenKeys' })
  }

  addKey(i: number): void {
    const { id, publicKey } = KEYS[i]!
    const key = { id, node: 'n1', publicKey, retiredAtMs: 0, isWithdrawn: false }
    this.change({ action: 'addTokenKey', tokens: { atMs: 0, key } })
  }

  revoke(id: string, i = 0): void {
    const origin = { ids: [id], keys: [KEYS[i]!.id], cluster: Buffer.alloc(8), index: 1 }
    const claims = { name: 'ann', expiresAtMs: START + MAX_TOKEN_TTL_MS }
    this.change({ action: 'revokeToken', token: signedToken(claims, HASH, origin, KEYS[i]!.privateKey) })
  }

  change(fields: Partial<AccessChange>): void {
    const request = { caller: { isNode: true }, user: ROOT } as Request
    const logged = loggedTokenChange({ ...NO_CHANGE, ...fields }, request, this as unknown as Replica)
    assert.ok(!('code' in logged), inspect(logged))
    const next = applyTokenChange(this.machine.accessControl, logged, () => false)
    assert.ok(next instanceof AccessControl)
    this.machine.accessControl = next
  }

  #newWitness(): ClockWitness {
    return new ClockWitness(this.clock, (nowMs) =>
      this.majorityOffsetMs === undefined ? nowMs : START + this.clock.now() + this.majorityOffsetMs,
    )
  }
}

for (const isRestart of [false, true])
  describe(`a leader whose clock jumps ${isRestart ? 'at a start' : 'while it runs'}`, () => {
    it('drops revocations and retired keys only once the new time has lasted', () => {
      const leader = new Leader()
      leader.revoke('a')
      leader.addKey(1)
      leader.setClock(YEAR_MS, isRestart)
      leader.pass(PROBATION_MS - 1)
      leader.revoke('b', 1)
      assert.deepEqual(leader.kept, [['a', 'b'], 2])
      leader.pass(1)
      leader.revoke('c', 1)
      assert.deepEqual(leader.kept, [['b', 'c'], 1])
    })

    it('does not shorten the life of what it revokes or retires while the clock is behind', () => {
      const leader = new Leader()
      leader.setClock(-YEAR_MS, isRestart)
      leader.revoke('a')
      leader.addKey(1)
      leader.setClock(0)
      leader.pass(MAX_TOKEN_TTL_MS - 2 * PROBATION_MS)
      leader.revoke('b', 1)
      assert.deepEqual(leader.kept, [['a', 'b'], 2])
    })
  })

describe('a leader whose steady clock differs from the majority', () => {
  for (const [who, ownMs, majorityMs] of [
    ['its own', YEAR_MS, 0],
    ["the majority's", 0, YEAR_MS],
  ] as const)
    it(`drops nothing while only ${who} is ahead`, () => {
      const leader = new Leader()
      leader.revoke('a')
      leader.addKey(1)
      leader.majorityOffsetMs = majorityMs
      leader.setClock(ownMs)
      leader.pass(PROBATION_MS)
      leader.revoke('b', 1)
      assert.deepEqual(leader.kept, [['a', 'b'], 2])
      leader.majorityOffsetMs = YEAR_MS
      leader.setClock(YEAR_MS)
      leader.pass(PROBATION_MS)
      assert.equal(leader.kept[1], 1)
    })

  it('retires no key while only its own clock says that another one is overdue', () => {
    const leader = new Leader()
    leader.addKey(1)
    leader.majorityOffsetMs = -YEAR_MS
    leader.pass(2 * MAX_TOKEN_TTL_MS)
    assert.throws(() => leader.addKey(2), /UNAVAILABLE/)
    leader.revoke('a', 1)
    leader.majorityOffsetMs = 0
    leader.addKey(2)
    leader.pass(MAX_TOKEN_TTL_MS - PROBATION_MS)
    assert.equal(leader.kept[1], 2)
  })

  it('asks for a retry instead of counting expired revocations, until it has read the other clocks', () => {
    const leader = new Leader()
    for (let i = 0; i < 100; i++) leader.revoke(`${i}`)
    leader.pass(2 * MAX_TOKEN_TTL_MS)
    leader.majorityOffsetMs = -START - leader.clock.now()
    assert.throws(() => leader.revoke('a'), /UNAVAILABLE/)
    leader.majorityOffsetMs = 0
    leader.revoke('a')
    assert.deepEqual(leader.kept[0], ['a'])
  })

  it('does not shorten the life of a key that it retires while it is behind', () => {
    const leader = new Leader()
    leader.majorityOffsetMs = 0
    leader.setClock(-YEAR_MS)
    leader.pass(PROBATION_MS)
    leader.addKey(1)
    leader.setClock(0)
    leader.pass(MAX_TOKEN_TTL_MS - PROBATION_MS)
    assert.equal(leader.kept[1], 2)
  })
})
