import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { ReplicaEvents } from '../../src/replica/events.ts'
import { MAX_ACCOUNTS, RateLimiter } from '../../src/requests/rate-limits/limiter.ts'
import { StreamGate } from '../../src/requests/rate-limits/stream-gate.ts'
import { encodeCommand } from '../../src/wire/log/command.ts'
import type { ClientRequest } from '../../src/wire/exchange/frames.ts'
import type { RateLimit } from '../../src/wire/access/limits.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { Admission } from '../../src/requests/admission.ts'

const CALLER = { address: '10.0.0.1:5000' }

function setUp(limits: readonly Partial<RateLimit>[], users: readonly string[] = []) {
  const clock = new ManualClock()
  const logged: unknown[] = []
  const accessControl = new AccessControl({
    enabled: users.length > 0,
    users: users.map((name) => ({ name, password: new Uint8Array(), roles: [] })),
    roles: [],
    changes: 1,
    limits: {
      quotas: [],
      rateLimits: limits.map((limit) => ({
        subject: '*',
        requestsPerSecond: 0,
        bytesPerSecond: 0,
        mode: 'enforce',
        ...limit,
      })),
    },
  })
  const logger = { warn: (_fields: unknown, message?: unknown): void => void logged.push(message) }
  const replica = { accessControl, events: new ReplicaEvents() }
  const limiter = new RateLimiter({ replica, clock, logger })
  /** Returns how many of `count` requests pass. */
  const send = (count: number, address = CALLER.address, user?: string): number =>
    Array.from({ length: count }).filter(() => {
      const account = limiter.accountOf({ address }, user)
      return account === undefined || limiter.admit(account, 10)
    }).length
  return { clock, limiter, logged, replica, send }
}

describe('the rate limiter', () => {
  it('allows a burst of one second, and then the rate', () => {
    const { clock, limiter, send } = setUp([{ requestsPerSecond: 10 }])
    assert.equal(send(30), 10)
    assert.equal(limiter.refusalOf(limiter.accountOf(CALLER, undefined)!).retryAfterMs, 100)
    clock.pass(550)
    assert.equal(send(30), 5)
    clock.pass(60_000)
    assert.equal(send(30), 10)
    assert.deepEqual(limiter.exceeded, { enforce: 65, log: 0 })
  })

  it('reports a new limit before the next tick', () => {
    const { limiter, replica } = setUp([])
    assert.equal(limiter.hasLimits, false)
    replica.accessControl = setUp([{ requestsPerSecond: 10 }]).replica.accessControl
    assert.equal(limiter.hasLimits, true)
  })

  it('refuses requests until a large response is paid for', () => {
    const { clock, limiter, send } = setUp([{ bytesPerSecond: 1000 }])
    limiter.accountOf(CALLER, undefined)!.bytes.take(4000)
    clock.pass(2999)
    assert.equal(send(1), 0)
    clock.pass(2)
    assert.equal(send(1), 1)
  })

  it('tells addresses apart, but not ports or notations', () => {
    const { send } = setUp([
      { requestsPerSecond: 2 },
      { subject: '::1', requestsPerSecond: 3 },
      { subject: '10.0.0.3' },
    ])
    const addresses = ['10.0.0.1:1', '[::ffff:10.0.0.1]:2', '10.0.0.2:1', '[::1]:1', '10.0.0.3:1']
    assert.deepEqual(
      addresses.map((address) => send(9, address)),
      [2, 0, 2, 3, 9],
    )
  })

  it('limits users across addresses, and callers without a login by address', () => {
    const { send } = setUp([{ requestsPerSecond: 2 }, { subject: 'web', requestsPerSecond: 5 }], ['web'])
    assert.equal(send(9, '10.0.0.1:1', undefined), 2)
    assert.equal(send(9, '10.0.0.1:1', 'nobody'), 0)
    assert.equal(send(9, '10.0.0.1:1', 'web'), 5)
    assert.equal(send(9, '10.0.0.2:1', 'web'), 0)
  })

  it('spreads the refusals of a flood over two seconds', () => {
    const account = setUp([{ requestsPerSecond: 1 }]).limiter.accountOf(CALLER, undefined)!
    const delays = Array.from({ length: 1000 }, () => account.refusalDelayMs(5)).sort((a, b) => a - b)
    assert.equal(delays[0], 0)
    assert.ok(delays.at(-1)! <= 2000)
    assert.ok(delays.slice(10).every((delay, i) => delay - delays[i]! > 5))
  })

  it('refuses the unary calls of a flood in groups, over five seconds', () => {
    const account = setUp([{ requestsPerSecond: 1 }]).limiter.accountOf(CALLER, undefined)!
    const delays = Array.from({ length: 1000 }, () => account.callDelayMs(0))
    assert.equal(delays[0], 0)
    assert.equal(Math.max(...delays), 5000)
    assert.equal(new Set(delays).size, 251)
  })

  it('does not charge forwarded requests', () => {
    const { limiter } = setUp([{ requestsPerSecond: 1 }])
    assert.equal(limiter.accountOf({ ...CALLER, forwarded: true }, undefined), undefined)
  })

  it('only counts and logs in log mode', () => {
    const { limiter, logged, send } = setUp([{ requestsPerSecond: 10, mode: 'log' }])
    assert.equal(send(30), 30)
    assert.deepEqual(limiter.exceeded, { enforce: 0, log: 20 })
    assert.deepEqual(logged, ['a client exceeds its rate limit'])
  })

  it('reports and logs a client that is close to its limit', () => {
    const { clock, limiter, logged, send } = setUp([{ requestsPerSecond: 100 }])
    for (let i = 0; i < 600; i++, clock.pass(100)) assert.equal(send(9), 9)
    assert.equal(limiter.usage!.requests.toFixed(1), '0.9')
    assert.deepEqual(logged, ['a client is close to its rate limit'])
    clock.pass(60_000)
    assert.equal(limiter.usage!.requests.toFixed(1), '0.0')
  })

  it('forgets the least recently active addresses', () => {
    const { clock, limiter, send } = setUp([{ requestsPerSecond: 1 }])
    const [busy, idle] = ['busy:1', 'idle:1'].map((address) => limiter.accountOf({ address }, undefined))
    clock.pass(1000)
    send(1, 'busy:1')
    for (let i = 1; i < MAX_ACCOUNTS; i++) send(1, `host${i}:1`)
    assert.equal(limiter.accountOf({ address: 'busy:1' }, undefined), busy)
    assert.notEqual(limiter.accountOf({ address: 'idle:1' }, undefined), idle)
  })

  it('delays watches once they have borrowed a second', async () => {
    const { clock, limiter } = setUp([{ requestsPerSecond: 2 }])
    let created = 0
    for (let i = 0; i < 5; i++) void limiter.admitWatch(CALLER, undefined, () => true).then(() => created++)
    await clock.advance(400)
    assert.equal(created, 4)
    await clock.advance(200)
    assert.equal(created, 5)
  })
})

describe('rate limits on an Exchange stream', () => {
  function open() {
    const { clock, limiter } = setUp([{ requestsPerSecond: 2 }])
    const refused: number[] = []
    const notHeld: number[] = []
    const gate = new StreamGate(new Admission({ userOf: () => undefined }, limiter), CALLER, {
      failed: (_error, id) => void refused.push(id),
      held: (_holding, id) => void notHeld.push(id),
    })
    const send = (...requests: ClientRequest[]) => gate.filter(requests, 100).map(({ id }) => id)
    return { clock, notHeld, refused, send }
  }
  function put(sequence: number, firstUnacked = 1, type: 'command' | 'hold' = 'command'): ClientRequest {
    const operation = { type: 'put', key: Buffer.from('k'), value: Buffer.from('v') } as const
    const command = encodeCommand({ session: 7, sequence, firstUnacked, operation, fast: false })
    return { id: sequence, body: { type, command } }
  }

  it('let no write overtake a refused one, unless it was abandoned', () => {
    const { clock, send } = open()
    assert.deepEqual(send(put(1), put(2), put(3)), [1, 2])
    clock.pass(1000)
    assert.deepEqual(send(put(4), put(5)), [])
    assert.deepEqual(send(put(3), put(4), put(5), put(6)), [3, 4])
    clock.pass(1000)
    assert.deepEqual(send(put(6, 6), put(7, 6)), [6, 7])
  })

  it('pass renewals and pings, but not copies of fast writes', () => {
    const { notHeld, send } = open()
    const leases = { leases: [1n], keys: false, renew: true }
    const renewal = { type: 'read', keys: [], consistency: 'linearizable', revision: 0, leases } as const
    const ping = { type: 'hold', command: new Uint8Array() } as const
    const copies = [1, 2, 3].map((sequence) => put(sequence, 1, 'hold'))
    assert.deepEqual(send(...copies, { id: 8, body: renewal }, { id: 9, body: ping }), [1, 2, 8, 9])
    assert.deepEqual(notHeld, [3])
  })

  it('refuse immediately at first, and slow down a client that keeps retrying', () => {
    const { clock, refused, send } = open()
    send(...Array.from({ length: 1002 }, (_, i) => put(i + 1)))
    assert.equal(refused.length, 1000)
    send(put(3))
    clock.pass(150)
    assert.equal(refused.length, 1000)
    clock.pass(100)
    assert.equal(refused.length, 1001)
  })
})
