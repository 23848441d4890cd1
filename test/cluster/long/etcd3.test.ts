import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Etcd3 } from 'etcd3'
import { TestCluster } from '../../support/cluster.ts'
import { releaseTimers } from '../support/etcd3.ts'

describe('the npm etcd client', () => {
  it('keeps its keys, its watch, its lease and its lock while the leader is killed', async () => {
    await using cluster = await TestCluster.start()
    const hosts = cluster.nodes.map(({ clientAddress }) => clientAddress)
    const leader = await cluster.leader()
    const etcd = new Etcd3({ hosts })
    try {
      const seen: string[] = []
      const watcher = await etcd.watch().prefix('k').create()
      watcher.on('put', ({ key, value }) => seen.push(`${key.toString()}=${value.toString()}`))
      const lease = etcd.lease(5)
      await lease.put('service').value('here')
      const lock = await etcd.lock('job').ttl(10).acquire()

      const written: string[] = []
      const put = async (i: number): Promise<void> => {
        // The client leaves retries of ambiguous writes to the caller. Repeating the same put is harmless.
        for (;;) {
          const done = await etcd
            .put(`k${i}`)
            .value(i)
            .then(
              () => true,
              () => false,
            )
          if (done) break
        }
        written.push(`k${i}=${i}`)
      }
      for (let i = 0; i < 20; i++) await put(i)
      await leader.kill()
      for (let i = 20; i < 40; i++) await put(i)

      const all = await etcd.getAll().prefix('k').strings()
      assert.deepEqual(
        Object.entries(all)
          .map(([key, value]) => `${key}=${value}`)
          .sort(),
        written.toSorted(),
      )
      assert.equal(await etcd.get('service').string(), 'here')
      await cluster.until('the watch to tell everything', () =>
        written.every((each) => seen.includes(each)) ? true : undefined,
      )
      await assert.rejects(etcd.lock('job').ttl(10).acquire(), /lock/i)
      await lock.release()
      const next = await etcd.lock('job').ttl(10).acquire()
      await next.release()
      await lease.revoke()
      assert.equal(await etcd.get('service').string(), null)
    } finally {
      releaseTimers()
      etcd.close()
    }
  })
})
