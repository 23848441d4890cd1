import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { BalsaClient, BalsaError, Lock, Mirror, Watch } from '../../../src/index.ts'
import { balsa } from '../../cli/support/balsa.ts'
import { TestCluster, type TestNode } from '../../support/cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

async function command(...words: string[]): Promise<void> {
  const { exitCode, errors } = await balsa(...words)
  assert.equal(exitCode, 0, errors)
}

/**
 * A program that keeps running whatever happens to its cluster. It puts `writes/1`, `writes/2` and so on, each once.
 */
class Program {
  readonly mirror: Mirror
  readonly lock: Lock
  /** What its mirror and its watches reported for `colour`. */
  readonly mirrored: string[] = []
  readonly watched: string[] = []
  /** The error codes that ended its watches. It started a new watch each time. */
  readonly ends: string[] = []
  /** The outcome of each write: `done` or an error code. */
  readonly writes: string[] = []
  watch: Watch
  readonly #client: BalsaClient
  readonly #done: Promise<unknown>
  #isStopped = false

  private constructor(client: BalsaClient, mirror: Mirror, lock: Lock) {
    this.#client = client
    this.watch = client.watch({ key: 'colour' })
    this.mirror = mirror
    this.lock = lock
    mirror.on('change', ({ entry }) => this.mirrored.push(entry?.text() ?? 'deleted'))
    this.#done = Promise.all([this.#watch(), this.#write()])
  }

  static async start(client: BalsaClient): Promise<Program> {
    return new Program(client, await client.mirror({ key: 'colour' }), await client.lock('job'))
  }

  async #watch(): Promise<void> {
    while (!this.#isStopped) {
      try {
        for await (const { entry } of this.watch) this.watched.push(entry!.text())
      } catch (error) {
        this.ends.push((error as BalsaError).code)
        this.watch = this.#client.watch({ key: 'colour' })
      }
    }
  }

  async #write(): Promise<void> {
    while (!this.#isStopped) {
      const put = this.#client.put(`writes/${this.writes.length + 1}`, '')
      this.writes.push(
        await put.then(
          () => 'done',
          (error: BalsaError) => error.code,
        ),
      )
      await sleep(5)
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.#client.close()
    await this.#done
  }
}

describe('a program that watches, mirrors and writes', { timeout: 180_000 }, () => {
  it('survives a restore of its cluster, and a forced new cluster', async () => {
    const directory = temporaryDirectory()
    await using cluster = await TestCluster.start()
    const { nodes } = cluster
    const operator = cluster.client()
    await operator.put('colour', 'red')
    const file = join(directory, 'backup')
    await command('backup', file, '--endpoints', nodes[0]!.clientAddress)
    const program = await Program.start(cluster.client({ timeoutMs: 60_000 }))
    const { mirror, lock, writes } = program
    const change = async (colour: string): Promise<void> => {
      await cluster.until('a watch', () => program.watch.connected || undefined)
      await operator.put('colour', colour)
      await cluster.until(`the mirror and a watch to show ${colour}`, () => {
        const isShown = mirror.get('colour')?.text() === colour && program.watched.includes(colour)
        return isShown || undefined
      })
    }
    const moreWrites = async (): Promise<void> => {
      const { length } = writes
      await cluster.until('more writes', () => writes.length > length + 20 || undefined)
    }
    await change('green')
    await moreWrites()

    // The cluster is restored at the same addresses.
    await Promise.all(nodes.map((node) => node.kill()))
    const before = writes.length
    const dataOf = ({ id }: TestNode): string => join(directory, id)
    const members = ['--members', nodes.map(({ id }) => id).join(), '--cluster-name', 'restored']
    for (const node of nodes)
      await command('restore', file, '--node', node.id, '--data', dataOf(node), ...members)
    const restored = (node: TestNode): void =>
      node.start({ '--data': dataOf(node), '--cluster-name': 'restored' })
    nodes.forEach(restored)
    await moreWrites()
    assert.equal(lock.signal.aborted, true)
    await change('blue')

    // All nodes but one are lost, and that one continues alone. Another returns with its old data.
    const [returning, , survivor] = nodes
    // A forced recovery loses what the survivor lacks, and a majority does not have to include it.
    const { lastIndex } = (await cluster.statuses()).find(({ role }) => role === 'leader')!
    await cluster.until('the survivor to catch up', async () =>
      (await cluster.statuses()).some(
        ({ id, lastApplied }) => id === survivor!.id && lastApplied! >= lastIndex!,
      ),
    )
    await Promise.all(nodes.map((node) => node.kill()))
    await command('recover', '--data', dataOf(survivor!), '--force-new-cluster', '--yes')
    restored(returning!)
    restored(survivor!)
    await moreWrites()
    await change('white')

    await program.stop()
    assert.deepEqual(program.mirrored, ['green', 'red', 'blue', 'white'])
    assert.deepEqual(program.ends, ['RESTORED', 'RESTORED', 'ABORTED'])
    // One write was in flight each time a cluster ended. No other write failed, and none was repeated.
    const failed = writes.slice(0, -1).filter((outcome) => outcome !== 'done')
    assert.ok(failed.length <= 2 && failed.every((code) => code === 'OUTCOME_UNKNOWN'), failed.join())
    const there = new Set<string>()
    for await (const { key, version } of operator.scan({ prefix: 'writes/' })) {
      assert.equal(version, 1)
      there.add(Buffer.from(key).toString())
    }
    writes.forEach((outcome, i) => {
      const key = `writes/${i + 1}`
      if (i < before) assert.ok(!there.has(key), `${key} was put before the restore`)
      else if (outcome === 'done') assert.ok(there.has(key), `${key} is lost`)
    })
  })

  it('gets an error immediately if an unrelated cluster takes over the addresses', async () => {
    const directory = temporaryDirectory()
    await using cluster = await TestCluster.start()
    const client = cluster.client({ timeoutMs: 60_000 })
    await client.put('colour', 'red')
    const mirror = await client.mirror({ key: 'colour' })
    const told = new Promise<BalsaError>((resolve) => mirror.once('error', resolve))
    const watch = client.watch({ key: 'colour' })
    const watched = assert.rejects(watch[Symbol.asyncIterator]().next(), { code: 'WRONG_CLUSTER' })
    await watch.begun
    await Promise.all(cluster.nodes.map((node) => node.kill()))
    for (const node of cluster.nodes)
      node.start({ '--data': join(directory, node.id), '--cluster-name': 'unrelated' })
    await cluster.leader()
    assert.equal((await told).code, 'WRONG_CLUSTER')
    await watched
    const began = performance.now()
    await assert.rejects(client.put('colour', 'blue'), { code: 'WRONG_CLUSTER' })
    assert.ok(performance.now() - began < 5000)
  })
})
