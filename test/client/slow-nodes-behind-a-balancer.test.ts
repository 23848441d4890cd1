import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { outsidePromises } from '../../campaigns/sim/engine/microtasks.ts'
import { UNTRACKED_PREFIX } from '../../campaigns/sim/workload/operation.ts'
import type { BalsaClient } from '../../src/client/client.ts'
import { PROGRESS_MS } from '../../src/watch/watches.ts'
import { ENTRANCES, FAULTS, HOST, Scene } from './scene.ts'

const KEY = `${UNTRACKED_PREFIX}k`

/** What the stale node may add to a call. */
const ALLOWANCE_MS = 2100

describe('slow nodes behind a load balancer', () => {
  for (const what of ['a follower is cut off', 'a follower has a hung disk'])
    it(`are waited for, although ${what} and responds first`, () =>
      outsidePromises(() => {
        const slowMs = 1500
        const scene = new Scene(ENTRANCES['a load balancer']!, {})
        const { ids, network } = scene.world
        FAULTS[what]!.begin(scene.world, scene.victim)
        scene.calm.waitFor(scene.calm.client('writer').put(KEY, 'v'))
        scene.calm.advance(10_000)
        for (const id of ids) if (id !== scene.victim) network.link(HOST, id).addedMs = slowMs
        const watch = (client: BalsaClient) =>
          client.watch({ key: KEY }, { fromRevision: 1 })[Symbol.asyncIterator]().next()
        const calls: Record<string, [usualMs: number, call: (client: BalsaClient) => Promise<unknown>]> = {
          get: [2 * slowMs, (client) => client.get(KEY)],
          // A stale node serves its history, and ends the watch in place of the next progress message.
          watch: [slowMs + PROGRESS_MS, watch],
        }
        for (const [kind, [usualMs, call]] of Object.entries(calls)) {
          const withNewClient = async (): Promise<void> => {
            const client = scene.client({ timeoutMs: 60_000 })
            await call(client)
            void client.close()
          }
          const max = scene.time(withNewClient, 40).at(-1)!
          assert.ok(max <= usualMs + ALLOWANCE_MS, `${kind} took ${max.toFixed()} ms`)
        }
      }))
})
