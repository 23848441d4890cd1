import assert from 'node:assert/strict'
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { it } from 'node:test'
import v8 from 'node:v8'
import { defaultsOf, scenarioOf } from '../../../campaigns/sim/scenario.ts'
import { FEATURES } from '../../../campaigns/sim/swarm/features.ts'

/** The functions whose results depend on the machine, the time or chance. */
const REAL: readonly [owner: object, names: readonly string[]][] = [
  [globalThis, ['setTimeout', 'setInterval', 'setImmediate']],
  [Date, ['now']],
  [Math, ['random']],
  [performance, ['now', 'eventLoopUtilization']],
  [process.memoryUsage, ['rss']],
  [process.hrtime, ['bigint']],
  [process, ['cpuUsage', 'memoryUsage', 'hrtime', 'uptime', 'resourceUsage', 'nextTick']],
  [crypto, ['randomBytes', 'randomInt', 'randomUUID', 'randomFillSync', 'generateKeyPairSync']],
  [v8, ['getHeapStatistics']],
]

/** It only places keys in a hash table. The test of replays shows that a run does not depend on it. */
const HASH_SEED = /^randomInt at src.kv.index.key-table/

/** Lists the places in the product that call one of them during `work`. */
async function realCallsDuring(work: () => Promise<unknown>): Promise<string[]> {
  const calls = new Set<string>()
  const restores = REAL.flatMap(([owner, names]) =>
    names.map((name) => {
      const original = Reflect.get(owner, name) as (...args: unknown[]) => unknown
      const spy = (...args: unknown[]): unknown => {
        const [place] = /src[\\/].*\d/.exec(new Error().stack!.split('\n')[2]!) ?? []
        if (place !== undefined) calls.add(`${name} at ${place}`)
        return original.apply(owner, args)
      }
      Reflect.set(owner, name, Object.assign(spy, original))
      return () => Reflect.set(owner, name, original)
    }),
  )
  syncBuiltinESMExports()
  try {
    await work()
  } finally {
    for (const restore of restores) restore()
    syncBuiltinESMExports()
  }
  return [...calls].filter((call) => !HASH_SEED.test(call))
}

for (const [name, options] of Object.entries({
  'the swarm': { ...defaultsOf({ swarm: true }), features: FEATURES, nodes: [3] },
  'self-repair': { ...defaultsOf({ selfRepair: true }), rate: 2 },
  recovery: defaultsOf({ recovery: true }),
}))
  it(`nothing real enters a run of ${name}`, async () => {
    const calls = await realCallsDuring(async () => {
      for (const seed of [1, 2, 3]) await scenarioOf(seed, options).run()
    })
    assert.deepEqual(calls, [])
  })
