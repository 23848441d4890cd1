// Every entrance against every fault and every kind of call, on simulated nodes.
import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import { UNTRACKED_PREFIX } from '../../campaigns/sim/workload/operation.ts'
import type { BalsaClient } from '../../src/client/client.ts'
import { HEAD_START_MS, RACE_AFTER_MS } from '../../src/client/search/timing.ts'
import { status } from '../../src/rpc/status.ts'
import { ENTRANCES, FAULTS, ignore, Scene } from './scene.ts'

const KEY = `${UNTRACKED_PREFIX}k`
const SAMPLES = 20

async function firstEvent(client: BalsaClient): Promise<void> {
  const { revision } = await client.put(KEY, 'v')
  using watch = client.watch({ key: KEY }, { fromRevision: revision + 1 })
  await Promise.all([watch[Symbol.asyncIterator]().next(), client.put(KEY, 'w')])
}

/** Each returns the call to time. */
type Kind = (scene: Scene) => () => Promise<unknown>

const CALLS_OF_RUNNING_CLIENT: Record<string, Kind> = {
  put(scene) {
    const client = scene.client()
    return () => client.put(KEY, 'v')
  },
  'spread reads'(scene) {
    const client = scene.client({ readFrom: 'any' })
    return () => Promise.all([1, 2, 3].map(() => client.get(KEY)))
  },
  'new watch'(scene) {
    const client = scene.client()
    return () => firstEvent(client)
  },
  'resumed watch'(scene) {
    const client = scene.client()
    const changes = client.watch({ key: `${KEY}2` }, { fromRevision: 1 })[Symbol.asyncIterator]()
    return async () => {
      for (const { listener, stream } of scene.watches.splice(0)) {
        stream.abort()
        listener.closed({ code: status.UNAVAILABLE, details: 'the connection was reset' })
      }
      await Promise.all([changes.next(), client.put(`${KEY}2`, 'v')])
    }
  },
  lock(scene) {
    const [holder, waiter] = [scene.client(), scene.client()]
    return async () => {
      const held = await holder.lock(KEY)
      const next = waiter.lock(KEY, ignore)
      await scene.process.sleep(30)
      await Promise.all([held.release(), next])
    }
  },
  members(scene) {
    const client = scene.client()
    return () => client.members()
  },
}

const CALLS_OF_NEW_CLIENT: Record<string, Kind> = {
  "new client's put": (scene) => async () => {
    const client = scene.client()
    await client.put(KEY, 'v')
    void client.close()
  },
  "operator's read": (scene) => () => scene.command({ isWrite: false }),
  backup: (scene) => () => scene.command({ isWrite: false, raceAfterMs: 5000 }),
  "operator's write": (scene) => () => scene.command({ isWrite: true }),
}

type Figures = Record<'mean' | 'median' | 'p90' | 'max', number>

function figuresOf(sorted: readonly number[]): Figures {
  const at = (share: number): number => sorted[Math.ceil(share * sorted.length) - 1]!
  return { mean: sorted.reduce((a, b) => a + b) / sorted.length, median: at(0.5), p90: at(0.9), max: at(1) }
}

/** What a fault may add to twice the usual time, in milliseconds. */
const ALLOWANCES = {
  /** The client finds the node silent once, and then avoids it. */
  running: { mean: 60, median: 20, p90: 60, max: 1000 },
  /** Each call may meet it once. */
  new: { mean: 300, median: 300, p90: 300, max: 300 },
  /** Every third connection meets it. */
  balanced: { mean: 450, median: 600, p90: 1300, max: 2100 },
} satisfies Record<string, Figures>

function isPossible(entrance: string, kind: string): boolean {
  // A new client has no other address yet.
  if (entrance === 'one node') return !(kind in CALLS_OF_NEW_CLIENT)
  // A write waits for HTTP/2's handshake, which is not simulated. See one-name.test.ts.
  return entrance !== 'a load balancer' || kind !== "operator's write"
}

describe('finding a node', () => {
  for (const [way, entrance] of Object.entries(ENTRANCES))
    for (const [what, fault] of Object.entries(FAULTS))
      it(`through ${way}, while ${what}`, () =>
        outsidePromises(() => {
          const scene = new Scene(entrance, fault)
          const rows = Object.entries({ ...CALLS_OF_RUNNING_CLIENT, ...CALLS_OF_NEW_CLIENT })
            .filter(([kind]) => isPossible(way, kind))
            .map(([kind, prepare]) => {
              const call = prepare(scene)
              scene.time(call, 1)
              return { kind, call, usual: figuresOf(scene.time(call, 4)) }
            })
          fault.begin(scene.world, scene.victim)
          // A hung disk shows only when there is something to write.
          scene.calm.waitFor(scene.calm.client('writer').put(KEY, 'v'))
          scene.calm.advance(10_000)
          const exceeded = rows.flatMap(({ kind, call, usual }) => {
            const actual = figuresOf(scene.time(call, SAMPLES))
            const age = kind in CALLS_OF_NEW_CLIENT ? 'new' : 'running'
            const allowance = ALLOWANCES[way === 'a load balancer' ? 'balanced' : age]
            return (['mean', 'median', 'p90', 'max'] as const)
              .filter((figure) => actual[figure] > 2 * usual[figure] + allowance[figure])
              .map(
                (figure) => `${kind}: ${figure} ${usual[figure].toFixed()} → ${actual[figure].toFixed()} ms`,
              )
          })
          assert.deepEqual(exceeded, [])
          // A status waits for a silent node, but only within its timeout.
          const client = scene.client()
          assert.ok(scene.time(() => client.status({ timeoutMs: 2000 }), 2)[1]! <= 2010)
        }))

  for (const what of ['a follower is paused', 'a follower is dead'])
    it(`uses a node again within a minute after ${what}`, () =>
      outsidePromises(() => {
        const scene = new Scene(ENTRANCES['all nodes']!, {})
        const client = scene.client()
        const watchesAtVictim = (seconds: number): number => {
          scene.watches.length = 0
          for (let second = 0; second < seconds; second += 2) {
            scene.time(() => firstEvent(client), 1)
            scene.calm.advance(2000)
          }
          return scene.watches.filter(({ id }) => id === scene.victim).length
        }
        const end = FAULTS[what]!.begin(scene.world, scene.victim)!
        assert.ok(watchesAtVictim(130) <= 1)
        end()
        assert.ok(watchesAtVictim(60) > 0)
      }))

  it('dials a load balancer again promptly, although it picks a paused node seven times in a row', () =>
    outsidePromises(() => {
      const scene = new Scene(ENTRANCES['a load balancer']!, {})
      scene.world.node(scene.victim).pause()
      const calls = [
        [HEAD_START_MS, CALLS_OF_NEW_CLIENT["new client's put"]!],
        [RACE_AFTER_MS, CALLS_OF_NEW_CLIENT["operator's read"]!],
      ] as const
      for (const [missMs, prepare] of calls) {
        scene.picks.splice(0, Infinity, ...Array<string>(7).fill(scene.victim), scene.world.leader!)
        const [ms] = scene.time(prepare(scene), 1)
        assert.ok(ms! <= 8 * missMs, `${ms} ms`)
      }
    }))

  it('sends each watch only once over a slow link', () =>
    outsidePromises(() => {
      const scene = new Scene(ENTRANCES['all nodes']!, { addedMs: 200 })
      const client = scene.client()
      scene.time(() => firstEvent(client), 5)
      assert.equal(scene.watches.length, 5)
    }))
})
