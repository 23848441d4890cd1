import assert from 'node:assert/strict'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Etcd3 } from 'etcd3'
import { balsa } from '../../cli/support/balsa.ts'
import { TestCluster } from '../../support/cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { releaseTimers } from '../support/etcd3.ts'

/** Tracks a key as etcd clients do: lists, watches from there, and starts over when the watch fails. */
class Follower {
  readonly #etcd: Etcd3
  value: string | null = null
  readonly failures: string[] = []

  constructor(etcd: Etcd3) {
    this.#etcd = etcd
  }

  async begin(): Promise<void> {
    const { header, kvs } = await this.#etcd.get('colour').exec()
    this.value = kvs[0]?.value.toString() ?? null
    const watcher = await this.#etcd
      .watch()
      .key('colour')
      .startRevision(`${Number(header.revision) + 1}`)
      .create()
    watcher.on('put', ({ value }) => (this.value = value.toString()))
    watcher.on('error', (error) => {
      this.failures.push(error.message)
      void this.begin()
    })
  }
}

describe('a cluster that is restored at the same addresses', () => {
  it('notifies programs that have seen later revisions than the backup, before any write', async () => {
    const dir = temporaryDirectory()
    await using cluster = await TestCluster.start()
    const file = join(dir, 'backup')
    const hosts = cluster.nodes.map(({ clientAddress }) => clientAddress)
    const etcd = new Etcd3({ hosts })
    try {
      await etcd.put('colour').value('red')
      assert.equal((await balsa('backup', file, '--endpoints', hosts.join())).exitCode, 0)
      const follower = new Follower(etcd)
      await follower.begin()
      for (let i = 1; i <= 5; i++) await etcd.put('colour').value(`red ${i}`)
      await cluster.until('the last change', () => follower.value === 'red 5' || undefined)

      await Promise.all(cluster.nodes.map((node) => node.kill()))
      const name = ['--cluster-name', 'new']
      for (const { id, dataDir } of cluster.nodes) {
        await rm(dataDir, { recursive: true })
        const node = ['--node', id, '--data', dataDir, '--members', 'n1,n2,n3', ...name]
        const restored = await balsa('restore', file, ...node)
        assert.equal(restored.exitCode, 0, restored.errors)
      }
      for (const node of cluster.nodes) node.start({ '--cluster-name': 'new' })
      await cluster.until('the value of the backup', () => follower.value === 'red' || undefined)
      assert.equal(follower.failures.length, 1)

      await etcd.put('colour').value('blue')
      await cluster.until('the new change', () => follower.value === 'blue' || undefined)
      assert.equal(follower.failures.length, 1)
      await cluster.converged()
    } finally {
      releaseTimers()
      etcd.close()
    }
  })
})
