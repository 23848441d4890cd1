// The option `failFast`, on simulated nodes.
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import { UNTRACKED_PREFIX } from '../../campaigns/sim/workload/operation.ts'
import type { BalsaError } from '../../src/common/errors.ts'
import { CALLS } from '../support/client-calls.ts'
import { Outcome } from '../support/manual-clock.ts'
import { ENTRANCES, FAULTS, Scene } from './scene.ts'
import { DAY_MS } from '../../src/common/units.ts'

const KEY = `${UNTRACKED_PREFIX}k`

/** Each has the nodes that it affects, and the time after which calls must fail fast. */
const OUTAGES = {
  'all nodes are dead': { fault: FAULTS['a follower is dead']!, nodes: 3, withinMs: 4000 },
  'all nodes are paused': { fault: FAULTS['a follower is paused']!, nodes: 3, withinMs: 4500 },
  'two nodes are dead': { fault: FAULTS['a follower is dead']!, nodes: 2, withinMs: 8000 },
  'two nodes are paused': { fault: FAULTS['a follower is paused']!, nodes: 2, withinMs: 8000 },
}

type Outage = (typeof OUTAGES)[keyof typeof OUTAGES]

function begin({ world }: Scene, { fault, nodes }: Outage): () => void {
  const ends = world.ids.slice(0, nodes).map((id) => fault.begin(world, id))
  return () => ends.forEach((end) => end?.())
}

function failure(scene: Scene, call: Promise<unknown>): { error: BalsaError; ms: number } {
  const startedAt = scene.world.events.now
  const failed = call.then(
    () => assert.fail('the call succeeded'),
    (error: BalsaError) => ({ error, ms: scene.world.events.now - startedAt }),
  )
  return scene.calm.waitFor(failed)
}

/** These wait out an outage, or do not need a leader. */
const PATIENT = ['connect', 'runOnce', 'mirror', 'lock', 'elect', 'status']

describe('failFast', () => {
  for (const [entranceName, entrance] of Object.entries(ENTRANCES)) {
    for (const [name, outage] of Object.entries(OUTAGES))
      it(`through ${entranceName}, ends calls while ${name}, and only then`, () =>
        outsidePromises(() => {
          const scene = new Scene(entrance, {})
          const client = scene.client({ failFast: true })
          scene.calm.waitFor(client.put(KEY, 'v'))
          const end = begin(scene, outage)
          const first = failure(scene, client.put(KEY, 'in flight'))
          assert.ok(first.ms < outage.withinMs, `${first.ms} ms`)
          // The connection to a dead leader breaks before the write is sent.
          if (name.endsWith('paused')) assert.equal(first.error.code, 'OUTCOME_UNKNOWN')
          for (const pauseMs of [0, 100, 3000, 20_000]) {
            scene.calm.advance(pauseMs)
            const { error, ms } = failure(scene, client.put(KEY, 'never sent'))
            assert.deepEqual([error.code, error.outcomeUnknown, ms < 5], ['UNAVAILABLE', false, true])
          }
          end()
          scene.calm.waitFor(scene.client().get(KEY))
          // Without a node, this balancer drops packets, and the client then dials it less and less often.
          const wasDropping = entranceName === 'a load balancer' && name === 'all nodes are dead'
          scene.calm.advance(wasDropping ? 15_000 : 1000)
          assert.notEqual(scene.calm.waitFor(client.get(KEY))?.text(), 'never sent')
        }))

    for (const name of [
      'a follower is paused',
      'a follower is dead',
      'a follower is unplugged',
      'a follower is cut off',
    ])
      it(`through ${entranceName}, waits out a failover in which ${name.replace('a follower', 'the leader')}`, () =>
        outsidePromises(() => {
          const scene = new Scene(entrance, { ofLeader: true })
          const client = scene.client({ failFast: true })
          scene.calm.waitFor(client.put(KEY, 'v'))
          FAULTS[name]!.begin(scene.world, scene.victim)
          const puts = Array.from({ length: 40 }, () => {
            scene.calm.advance(200)
            return client.put(KEY, 'w').then(() => 'ok', String)
          })
          assert.deepEqual(new Set(scene.calm.waitFor(Promise.all(puts))), new Set(['ok']))
        }))
  }

  it('is an option of the client and of every call, and off by default', () =>
    outsidePromises(() => {
      const scene = new Scene(ENTRANCES['all nodes']!, {})
      const [fast, usual] = [
        scene.client({ failFast: true, timeoutMs: 200 }),
        scene.client({ timeoutMs: 200 }),
      ]
      begin(scene, OUTAGES['all nodes are paused'])
      for (const client of [fast, usual]) failure(scene, client.get(KEY, { failFast: true, timeoutMs: 8000 }))
      for (const [name, call] of Object.entries(CALLS)) {
        if (PATIENT.includes(name)) continue
        const calls = [
          call(fast, {}),
          call(usual, { failFast: true }),
          call(fast, { failFast: false }),
          call(usual, {}),
        ]
        const messages = scene.calm.waitFor(Promise.all(calls.map((each) => each.then(String, String))))
        assert.deepEqual(
          messages.map((message) => message.includes('failing fast')),
          [true, true, false, false],
          name,
        )
      }
      assert.equal(failure(scene, usual.get(KEY, { failFast: 1 as never })).error.code, 'INVALID_ARGUMENT')
    }))

  it('lets a node without a leader serve stale reads', () =>
    outsidePromises(() => {
      const scene = new Scene(ENTRANCES['all nodes']!, {})
      const client = scene.client({ failFast: true })
      scene.calm.waitFor(client.put(KEY, 'v'))
      scene.calm.advance(500)
      begin(scene, OUTAGES['two nodes are dead'])
      failure(scene, client.get(KEY))
      assert.equal(scene.calm.waitFor(client.get(KEY, { consistency: 'stale' }))?.text(), 'v')
    }))

  it('does not affect locks, jobs, watches, mirrors or renewals', () =>
    outsidePromises(() => {
      const scene = new Scene(ENTRANCES['all nodes']!, {})
      const client = scene.client({ failFast: true, timeoutMs: 30_000 })
      const terms = { ttlMs: 15_000 }
      const [kept, released] = scene.calm.waitFor(
        Promise.all(['a', 'b'].map((name) => client.lock(KEY + name, terms))),
      )
      let finish: (() => void) | undefined
      const job = client.runOnce(`${KEY}job`, () => new Promise<void>((resolve) => (finish = resolve)), {
        rememberMs: DAY_MS,
        ...terms,
      })
      scene.calm.advance(200)
      const end = begin(scene, OUTAGES['all nodes are paused'])
      failure(scene, client.get(KEY))
      finish!()
      const shared = { failFast: true, signal: undefined }
      const calls = [
        job,
        released!.release(),
        client.lock(`${KEY}b`),
        client.lock(`${KEY}c`, () => {}, shared),
        client.elect(`${KEY}d`),
        client.runOnce(`${KEY}e`, () => {}, { rememberMs: DAY_MS }),
        client.watch({ key: KEY }, shared).begun,
        client.mirror({ prefix: KEY }, shared),
        client.connect(),
      ].map((call) => new Outcome<unknown>(call))
      scene.calm.advance(3000)
      assert.deepEqual(
        calls.filter(({ settled }) => settled),
        [],
      )
      end()
      scene.calm.advance(15_000)
      assert.deepEqual(
        calls.map(({ settled, error }) => error ?? settled),
        calls.map(() => true),
      )
      assert.equal(kept!.signal.aborted, false)
    }))
})
