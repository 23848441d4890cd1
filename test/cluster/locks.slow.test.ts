import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { AbortedError } from '../../src/index.ts'
import { TestCluster } from '../support/cluster.ts'

describe('locks and elections in a cluster of three processes', () => {
  it('have one holder at a time, in arrival order, while leaders are killed', async () => {
    await using cluster = await TestCluster.start()
    const clients = [cluster.client(), cluster.client(), cluster.client()]
    let holders = 0
    const tokens: number[] = []
    const work = async (number: number): Promise<void> => {
      const client = clients[number % 3]!
      for (let i = 0; i < 3; i++) {
        await using lock = await client.lock('work', { ttlMs: 20_000 })
        assert.equal(++holders, 1, 'nobody else has it')
        tokens.push(lock.token)
        const count = Number((await client.get('count'))?.text() ?? 0)
        const { succeeded } = await client.transaction({
          if: [{ key: lock.key, createRevision: lock.token }],
          then: [{ put: 'count', value: `${count + 1}` }],
        })
        assert.ok(succeeded)
        assert.equal(lock.signal.aborted, false)
        holders--
      }
    }
    const all = Promise.all(Array.from({ length: 10 }, (_, i) => work(i)))
    const leader = await cluster.leader()
    await leader.kill()
    leader.start()
    await all
    assert.equal((await clients[0]!.get('count'))?.text(), '30')
    assert.deepEqual(
      tokens,
      tokens.toSorted((a, b) => a - b),
    )
    assert.equal(await clients[0]!.count({ prefix: 'work/' }), 0)

    const [one, two] = clients as [(typeof clients)[0], (typeof clients)[0]]
    await using other = await one.lock('chief/of staff')
    const first = await one.elect('chief', { value: 'one' })
    assert.ok(first.token > other.token, 'names with a slash are other queues')
    const stop = new AbortController()
    const second = assert.rejects(two.elect('chief', { value: 'two', signal: stop.signal }), AbortedError)
    const third = two.elect('chief', { value: 'three' })
    await cluster.until(
      'all stand for election',
      async () => (await one.count({ prefix: 'chief/' })) === 4 || undefined,
    )
    stop.abort()
    await second
    const chief = await one.leaderOf('chief')
    assert.equal(chief?.text(), 'one', 'who gives up lets nobody pass')
    // Deleting the key removes its holder from the queue.
    await two.delete(chief.key)
    await cluster.until('the first knows', () => first.signal.aborted || undefined)
    const next = await third
    assert.ok(next.token > first.token)
    await next.resign()
    assert.equal(await one.leaderOf('chief'), undefined)
  })
})
