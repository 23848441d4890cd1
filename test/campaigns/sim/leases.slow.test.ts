import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { BalsaClient } from '../../../src/client/client.ts'
import { AbortedError } from '../../../src/common/errors.ts'
import { Outcome } from '../../support/manual-clock.ts'
import { CalmCluster } from '../../../campaigns/sim/calm.ts'
import { outsidePromises } from '../../../campaigns/sim/engine/microtasks.ts'
import { type Grant, WatchedLock } from '../../../campaigns/sim/locks/watched-lock.ts'
import { DEFAULT_PLAN, planOf } from '../../../campaigns/sim/plan.ts'
import { run } from '../../../campaigns/sim/run.ts'

describe('a lock', () => {
  const inCalm = (test: (calm: CalmCluster) => void) => () =>
    outsidePromises(() => {
      const calm = new CalmCluster(1, 1)
      // There is a leader by then.
      calm.advance(1000)
      test(calm)
    })

  it(
    'goes to the next in line, and a waiter that gives up lets nobody jump the queue',
    inCalm((calm) => {
      const [one, two, three] = ['a', 'b', 'c'].map((name) => calm.client(name)) as [
        BalsaClient,
        BalsaClient,
        BalsaClient,
      ]
      const first = calm.waitFor(one.lock('work'))
      const patience = new AbortController()
      const second = new Outcome(two.lock('work', { signal: patience.signal }))
      calm.advance(100)
      const third = new Outcome(three.lock('work'))
      calm.advance(100)
      patience.abort()
      calm.advance(1000)
      assert.ok(second.error instanceof AbortedError)
      assert.equal(third.settled, false)
      assert.equal(calm.waitFor(one.count({ prefix: 'work/' })), 2, 'who gives up leaves no place behind')
      calm.waitFor(first.release())
      assert.ok(first.signal.aborted)
      calm.advance(100)
      const { key, token, signal } = third.value!
      assert.ok(token > first.token)
      assert.equal(calm.waitFor(one.get(key))?.createRevision, token)
      calm.waitFor(first.release())
      calm.advance(1000)
      assert.equal(signal.aborted, false, 'to release it once more takes it from nobody')
    }),
  )

  it(
    'goes to a client that starts waiting just as the holder releases it',
    inCalm((calm) => {
      const [one, two] = [calm.client('a'), calm.client('b')]
      for (let ms = 0; ms < 40; ms++) {
        const first = calm.waitFor(one.lock('work'))
        const second = new Outcome(two.lock('work'))
        calm.advance(ms)
        void first.release()
        calm.advance(200)
        assert.ok(second.value, `the holder left after ${ms} ms`)
        calm.waitFor(second.value.release())
      }
    }),
  )

  it(
    'has one holder at a time, even if all clients request it simultaneously',
    inCalm((calm) => {
      const asked = ['a', 'b', 'c'].map((name) => new Outcome(calm.client(name).lock('work')))
      for (let turn = 1; turn <= 3; turn++) {
        calm.advance(200)
        const [holder, ...others] = asked.filter(({ value }) => value !== undefined && !value.signal.aborted)
        assert.ok(holder !== undefined && others.length === 0, `${others.length} others in turn ${turn}`)
        void holder.value!.release()
      }
    }),
  )

  it(
    'keeps its holder and waiters when its changes are compacted while nodes are unreachable',
    inCalm((calm) => {
      const [one, two, other] = ['a', 'b', 'c'].map((name) => calm.client(name)) as [
        BalsaClient,
        BalsaClient,
        BalsaClient,
      ]
      const first = calm.waitFor(one.lock('work'))
      const second = new Outcome(two.lock('work'))
      calm.advance(100)
      const { network } = calm.world
      for (const name of ['a', 'b']) {
        network.block(name, 'n1')
        network.reset(name, 'n1')
      }
      calm.waitFor(other.put('x', '1'))
      const { revision } = calm.waitFor(other.put('x', '2'))
      calm.waitFor(other.compact(revision))
      for (const name of ['a', 'b']) network.unblock(name, 'n1')
      calm.advance(20_000)
      assert.equal(first.signal.aborted, false)
      assert.equal(second.settled, false, String(second.error))
      calm.waitFor(first.release())
      calm.advance(100)
      assert.ok(second.value)
    }),
  )

  it(
    'is one of several that a client may hold, and is lost if its key is deleted',
    inCalm((calm) => {
      const client = calm.client('a')
      const [one, other] = [calm.waitFor(client.lock('one')), calm.waitFor(client.lock('other'))]
      calm.waitFor(one.release())
      calm.advance(1000)
      assert.equal(other.signal.aborted, false)
      calm.waitFor(client.delete(other.key))
      calm.advance(100)
      assert.ok(other.signal.aborted)
    }),
  )
})

describe('the lock rules detect', () => {
  const awake = { alive: true, awake: true }

  function watched(): {
    lock: WatchedLock
    broken: string[]
    grant: (token: number, more?: Partial<Grant>) => Grant
  } {
    const broken: string[] = []
    const lock = new WatchedLock('work', {
      broken: (rule, what) => broken.push(`${rule}: ${what}`),
      checked() {},
      excuse: (_name, applies = true) => applies,
    })
    const grant = (token: number, more?: Partial<Grant>): Grant => ({
      ...{ holder: `t${token}`, process: awake, key: `work/${token}`, token },
      ...{ signal: { aborted: false, reason: undefined }, ...more },
    })
    return { lock, broken, grant }
  }

  /** Puts or deletes a key at a revision. */
  function change(lock: WatchedLock, key: string, revision: number, value?: string): void {
    lock.changed({ key, before: undefined, now: { revision, value, createRevision: revision, version: 1 } })
  }

  const aborted = { aborted: true, reason: undefined }
  const paused = { alive: true, awake: false }

  it('nothing when each holder is notified in time that it lost the lock', () => {
    const { lock, broken, grant } = watched()
    const signal = { aborted: false, reason: undefined }
    change(lock, 'work/2', 2, '')
    change(lock, 'work/3', 3, '')
    const first = grant(2, { signal })
    lock.granted(first)
    lock.writeExternal(first)
    change(lock, lock.guarded, 4, '2')
    signal.aborted = true
    change(lock, 'work/2', 5)
    lock.deposed(first)
    lock.granted(grant(3))
    lock.writeExternal(grant(3))
    lock.writeExternal(first)
    lock.writeCompleted(first, false)
    change(lock, lock.guarded, 6, '3')
    assert.deepEqual(broken, [])
  })

  const cases: readonly [what: string, broken: RegExp, happens: (of: ReturnType<typeof watched>) => void][] =
    [
      [
        'a second holder while the first counts on it',
        /t3 .* acquired it while t2 .* still relies on it/,
        ({ lock, grant }) => {
          change(lock, 'work/2', 2, '')
          lock.granted(grant(2))
          lock.granted(grant(3))
        },
      ],
      [
        'a holder that is not told before its place goes',
        /t2 .* still relies on it after its queue key was deleted/,
        ({ lock, grant }) => {
          change(lock, 'work/2', 2, '')
          lock.granted(grant(2))
          change(lock, 'work/2', 3)
        },
      ],
      [
        'one who passes somebody in the queue',
        /t3 .* acquired it ahead of work\/2, which was queued first/,
        ({ lock, grant }) => {
          change(lock, 'work/2', 2, '')
          change(lock, 'work/3', 3, '')
          lock.granted(grant(3))
        },
      ],
      [
        'a write of a former holder that counts',
        /a write with token 2 succeeded while token 3 held the lock/,
        ({ lock, grant }) => {
          change(lock, 'work/2', 2, '')
          change(lock, 'work/3', 3, '')
          lock.granted(grant(2, { process: paused }))
          change(lock, 'work/2', 4)
          change(lock, lock.guarded, 5, '2')
        },
      ],
      [
        'a write of the holder that does not',
        /a write by t2 .* was refused/,
        ({ lock, grant }) => {
          change(lock, 'work/2', 2, '')
          lock.writeCompleted(grant(2), false)
        },
      ],
      [
        'a token that is lower than that of a former holder',
        /t2 .* was rejected by the external store, which has seen token 3/,
        ({ lock, grant }) => {
          lock.writeExternal(grant(3, { signal: aborted }))
          lock.writeExternal(grant(2))
        },
      ],
      [
        'a lock that is lost for nothing',
        /t2 .* lost it, but its queue key still exists/,
        ({ lock, grant }) => {
          change(lock, 'work/2', 2, '')
          lock.deposed(grant(2, { signal: aborted }))
        },
      ],
    ]
  for (const [what, expected, happens] of cases) {
    it(what, () => {
      const parts = watched()
      happens(parts)
      // Only the first violation in a run counts.
      assert.match(parts.broken[0] ?? 'nothing', expected)
    })
  }
})

const SHORT = { ...DEFAULT_PLAN, nodes: [3], rate: 20, troubleMs: 10_000, leaseHolders: 2, lockTakers: 3 }

/** `npm run campaign -- sim --core --lease-holders 2 --lock-takers 3` has more of them. */
const SEEDS = [1, 2, 3]

describe('clients that hold leases and take locks under all faults', () => {
  it('lose nothing they rely on, and leave nothing behind for longer than documented', async () => {
    let changesOfLeader = 0
    for (const seed of SEEDS) {
      const { breach, leaders, turns } = await run(planOf(seed, SHORT))
      assert.equal(breach, undefined, `seed ${seed}: ${breach?.rule}: ${breach?.what}`)
      for (const what of ['granted', 'writes']) assert.ok(turns[what]! > 0, `seed ${seed}: ${what}`)
      changesOfLeader += leaders - 1
    }
    // A single seed may have no leader change.
    assert.ok(changesOfLeader > 0)
  })
})
