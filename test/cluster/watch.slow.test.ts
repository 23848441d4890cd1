import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Watch } from '../../src/index.ts'
import { TestCluster } from '../support/cluster.ts'

describe('watches in a cluster of three processes', () => {
  it('miss nothing and repeat nothing while leaders and followers are killed', async () => {
    await using cluster = await TestCluster.start({ flags: { '--checkpoint-interval-ms': '200' } })
    const client = cluster.client()
    const watches: Watch[] = []
    const got = Array.from({ length: 50 }, (_, i) => {
      // Each watch starts on a different node.
      const watch = client.watch({ prefix: i % 2 === 0 ? 'k' : 'k1' })
      watches.push(watch)
      const found: string[] = []
      const done = (async () => {
        for await (const { revision, entry } of watch) {
          found.push(`${revision} ${entry?.text()}`)
          if (entry?.text() === 'end') return found
        }
        return found
      })()
      return done
    })
    await cluster.until('all watches begin', () =>
      Promise.resolve(watches.every(({ connected }) => connected) || undefined),
    )
    const all: string[] = []
    const put = async (key: string, value: string): Promise<void> => {
      const { revision } = await client.put(key, value)
      all.push(`${revision} ${value}`)
    }
    for (let round = 0; round < 2; round++) {
      const leader = await cluster.leader()
      const victim = round === 1 ? cluster.nodes.find((node) => node !== leader)! : leader
      await victim.kill()
      for (let i = 0; i < 20; i++) await put('k1', `${round}.${i}`)
      victim.start()
      for (let i = 0; i < 20; i++) await put('k1', `${round}.${i + 20}`)
      await cluster.restarted(victim)
    }
    await put('k1', 'end')
    for (const found of await Promise.all(got)) assert.deepEqual(found, all)
  })

  it('keep a mirror of a range up to date', async () => {
    await using cluster = await TestCluster.start({ nodes: 1 })
    const client = cluster.client()
    await client.putMany([
      ['k1', 'old'],
      ['k2', 'old'],
      ['other', 'x'],
    ])
    const mirror = await client.mirror({ prefix: 'k' })
    const changes: string[] = []
    mirror.on('change', ({ type, key }) => changes.push(`${type} ${Buffer.from(key).toString()}`))
    assert.deepEqual([...mirror.keys()], ['k1', 'k2'])
    assert.equal(mirror.revision, 2)
    const { revision } = await client.transaction({ then: [{ put: 'k1', value: 'new' }, { delete: 'k2' }] })
    await cluster.until('the mirror follows', () => mirror.revision === revision || undefined)
    assert.deepEqual(
      [...mirror].map(([key, entry]) => [key, entry.text()]),
      [['k1', 'new']],
    )
    assert.deepEqual(changes.splice(0), ['put k1', 'delete k2'])

    mirror.close()
    await client.put('k3', 'late')
    assert.equal(mirror.has('k3'), false)
  })
})
