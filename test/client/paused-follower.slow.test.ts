import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { TestCluster } from '../support/cluster.ts'
import { needs } from '../support/needs.ts'

it('passes a lock back and forth without waiting for a paused follower', needs('posix'), async () => {
  await using cluster = await TestCluster.start()
  const clients = [cluster.client(), cluster.client()]
  let held = await clients[1]!.lock('turn')
  cluster.othersThan((await cluster.leader()).id)[0]!.signal('SIGSTOP')
  const waitsMs: number[] = []
  for (let turn = 0; turn < 100; turn++) {
    const next = clients[turn % 2]!.lock('turn')
    // The waiter opens its watch meanwhile.
    await sleep(30)
    const releasedAt = performance.now()
    await held.release()
    held = await next
    waitsMs.push(performance.now() - releasedAt)
  }
  const long = waitsMs.slice(10).filter((ms) => ms > 1000)
  assert.ok(long.length <= 1, long.join())
})
