import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { balsa } from '../../cli/support/balsa.ts'
import { LiveCluster, STABLE_LEADER } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { byGrpc, type EtcdCall } from './support/etcd-client.ts'
import { Watching } from './support/watching.ts'

const b = (text: string): string => Buffer.from(text).toString('base64')

interface Answer {
  readonly header?: { readonly revision: string }
  readonly kvs?: readonly { readonly value: string }[]
  readonly message?: string
}

/** Restores a cluster to revision 4 after it had reached 6, with one leader and one follower. */
async function withRestored(
  use: (nodes: { address: string; ask: EtcdCall }[], revision: number) => Promise<void>,
): Promise<void> {
  const dir = temporaryDirectory()
  const file = join(dir, 'backup')
  {
    await using old = await LiveCluster.start(join(dir, 'old'), 1, 'old')
    for (const value of ['1', '2', '3']) await old.client.put('a', value)
    assert.equal((await balsa('backup', file, '--endpoints', old.addresses[0]!)).exitCode, 0)
    for (const value of ['4', '5']) await old.client.put('a', value)
  }
  const target = ['--dir', join(dir, 'new'), '--nodes', '2', '--cluster-name', 'new']
  const restored = await balsa('restore', file, ...target, '--json')
  assert.equal(restored.exitCode, 0, restored.errors)
  const { revision } = JSON.parse(restored.text) as { revision: number }
  await using cluster = await LiveCluster.start(join(dir, 'new'), 2, 'new', STABLE_LEADER)
  const asks = cluster.addresses.map((address) => byGrpc(address))
  try {
    await use(
      asks.map((ask, i) => ({ ask, address: cluster.addresses[i]! })),
      revision,
    )
  } finally {
    for (const ask of asks) ask[Symbol.dispose]()
  }
}

/** What a client gets when it reads `a` at a revision: the value or the error. */
async function valueAt(ask: EtcdCall, revision: number): Promise<string> {
  const { kvs, message } = (await ask('KV.Range', { key: b('a'), revision: `${revision}` })) as Answer
  return message ?? Buffer.from(kvs![0]!.value, 'base64').toString()
}

const COMPACTED = 'etcdserver: mvcc: required revision has been compacted'

describe('etcd clients of a restored cluster', () => {
  it('are made to reread if they have seen later revisions, even before any write', () =>
    withRestored(async (nodes, revision) => {
      for (const { ask, address } of nodes) {
        const { header } = (await ask('KV.Range', { key: b('a') })) as Answer
        assert.equal(header?.revision, `${revision}`)
        assert.deepEqual(
          await Promise.all([3, 4, 5, 6, revision - 1, revision].map((each) => valueAt(ask, each))),
          ['2', '3', COMPACTED, COMPACTED, COMPACTED, '3'],
        )
        using watching = new Watching(address)
        for (const start of [6, 7, revision - 1]) {
          await watching.create({ key: b('a'), start_revision: `${start}` })
          const { canceled, compact_revision: compacted } = await watching.next()
          assert.deepEqual([canceled, compacted], [true, `${revision}`], `from ${start}`)
        }
      }
    }))

  it('keep watching across the gap if they have seen nothing later', () =>
    withRestored(async (nodes, revision) => {
      const watchings = nodes.map(({ address }) => new Watching(address))
      const wanted = [
        [3, ['+a@3', '+a@4']],
        [5, []],
        // Clients resume from the reported revision, or the one after it.
        [revision, []],
        [revision + 1, []],
      ] as const
      try {
        for (const watching of watchings) {
          for (const [start, past] of wanted) {
            await watching.create({ key: b('a'), start_revision: `${start}` })
            assert.deepEqual(await watching.events(past.length), past)
          }
        }
        await nodes[0]!.ask('KV.Put', { key: b('a'), value: b('new') })
        for (const watching of watchings) {
          const news = Array.from(wanted, () => `+a@${revision + 1}`)
          assert.deepEqual(await watching.events(wanted.length), news)
        }
      } finally {
        for (const watching of watchings) watching[Symbol.dispose]()
      }
    }))

  it('can compact earlier history, but not at an unknown revision', () =>
    withRestored(async (nodes, revision) => {
      for (const { ask } of nodes) {
        const { message } = (await ask('KV.Compact', { revision: '6' })) as Answer
        assert.equal(message, COMPACTED)
        assert.equal(await valueAt(ask, 3), '2', 'history is still there')
      }
      const [{ ask }] = nodes.slice(-1) as [(typeof nodes)[0]]
      const compacted = (await ask('KV.Compact', { revision: `${revision}` })) as Answer
      assert.equal(compacted.message, undefined)
      for (const each of nodes) {
        assert.equal(await valueAt(each.ask, 4), COMPACTED)
        assert.equal(await valueAt(each.ask, revision), '3')
        using watching = new Watching(each.address)
        await watching.create({ key: b('a'), start_revision: '5' })
        assert.equal((await watching.next()).compact_revision, `${revision}`)
      }
    }))
})
