import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { cp, rename, rm } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { balsa, balsaOk } from '../../cli/support/balsa.ts'
import { type Flags, TestCluster, type TestNode } from '../../support/cluster.ts'

/** The flags that the Helm chart gives every node. */
function flagsOf({ nodes }: TestCluster): Flags {
  const addresses = nodes.slice(0, 3).map(({ clientAddress }) => clientAddress)
  return { '--self-repair': 'on', '--join': addresses.join(','), '--stop-wait-ms': '0' }
}

async function readiness({ clientAddress }: TestNode): Promise<string> {
  const response = await fetch(`http://${clientAddress}/readyz`).catch(() => undefined)
  return response?.ok ? 'ready' : ((await response?.text()) ?? 'down')
}

async function untilReady(cluster: TestCluster, nodes: readonly TestNode[]): Promise<void> {
  for (const node of nodes)
    await cluster.until(`${node.id} to be ready`, async () => (await readiness(node)) === 'ready')
}

async function start(cluster: TestCluster, nodes: readonly TestNode[]): Promise<void> {
  for (const node of nodes) node.start(flagsOf(cluster))
  await untilReady(cluster, nodes)
}

/** Keeps the node's data directory as DIR.old, and lets self-repair replace it. */
async function replaceDisk(cluster: TestCluster, node: TestNode): Promise<void> {
  await node.stop()
  await rename(node.dataDir, `${node.dataDir}.old`)
  await start(cluster, [node])
}

/** Swaps the data directory of a stopped node for the old one, and keeps the current one as DIR.current. */
async function putOldDiskBack({ dataDir }: TestNode): Promise<void> {
  await rename(dataDir, `${dataDir}.current`)
  await rename(`${dataDir}.old`, dataDir)
}

describe('a recovery that reached only one node', () => {
  it('leaves that node not ready, and is an error in the status of either cluster', async () => {
    await using cluster = await TestCluster.create()
    const [recovered, ...others] = cluster.nodes as [TestNode, TestNode, TestNode]
    await start(cluster, cluster.nodes)
    await Promise.all(cluster.nodes.map((node) => node.stop()))
    await balsaOk('recover', '--data', recovered.dataDir, '--force-new-cluster', '--yes')
    await start(cluster, others)

    recovered.start(flagsOf(cluster))
    await cluster.until('the reason', async () => {
      const state = await readiness(recovered)
      assert.notEqual(state, 'ready')
      return /two clusters: .* n2 and n3/.test(state)
    })
    for (const { clientAddress } of cluster.nodes) {
      const { text } = await cluster.until('the status to fail', async () => {
        const status = await balsa('status', '--wide', '--endpoints', clientAddress)
        return status.exitCode === 3 && status
      })
      assert.match(text, /belongs to another cluster/)
    }

    await Promise.all(others.map((node) => node.stop()))
    for (const { dataDir } of others) await rm(dataDir, { recursive: true })
    await start(cluster, others)
    await untilReady(cluster, [recovered])
    assert.equal((await balsa('status', '--endpoints', recovered.clientAddress)).exitCode, 0)
  })
})

describe('data directories that self-repair has replaced', () => {
  it('stop instead of forming a majority, and the current ones then work again', async () => {
    await using cluster = await TestCluster.create()
    const copies = cluster.nodes.slice(0, 2)
    await start(cluster, cluster.nodes)
    for (const node of cluster.nodes) await replaceDisk(cluster, node)
    await cluster.client().put('state', 'new')
    await Promise.all(copies.map((node) => node.stop()))
    for (const node of copies) await putOldDiskBack(node)

    for (const node of copies) node.start(flagsOf(cluster))
    for (const node of copies) {
      assert.equal((await node.ended).code, 8)
      assert.match(node.log, /n3 knows that the cluster has replaced it/)
      await rm(node.dataDir, { recursive: true })
      await rename(`${node.dataDir}.current`, node.dataDir)
    }
    await start(cluster, copies)
    assert.equal((await cluster.client().get('state'))?.text(), 'new')
  })

  it('are set aside and replaced again if the others are a majority', async () => {
    await using cluster = await TestCluster.create()
    const [node] = cluster.nodes as [TestNode]
    await start(cluster, cluster.nodes)
    await replaceDisk(cluster, node)
    await node.stop()
    await putOldDiskBack(node)
    await cluster.client().put('state', 'new')
    await start(cluster, [node])
    assert.ok(existsSync(`${node.dataDir}.damaged-1/identity`))
  })
})

describe('a volume of an earlier installation with the same settings', () => {
  it('is refused, and its node serves nothing and says what to do', async () => {
    await using cluster = await TestCluster.create()
    const [node] = cluster.nodes as [TestNode]
    await start(cluster, cluster.nodes)
    await cluster.client().put('state', 'earlier')
    await Promise.all(cluster.nodes.map((each) => each.stop()))
    await cp(node.dataDir, `${node.dataDir}.old`, { recursive: true })
    for (const { dataDir } of cluster.nodes) await rm(dataDir, { recursive: true })
    await start(cluster, cluster.nodes)
    await node.stop()
    await putOldDiskBack(node)
    await cluster.client({ nodes: cluster.othersThan(node.id) }).put('state', 'current')

    node.start(flagsOf(cluster))
    await cluster.until('the refusal', () => node.log.includes('belongs to a different cluster'))
    assert.match(await readiness(node), /data of different clusters with the same name/)
    const read = await balsa(
      'get',
      'state',
      '--consistency',
      'stale',
      '--timeout',
      '1s',
      '--endpoints',
      node.clientAddress,
    )
    assert.equal(read.exitCode, 3, read.text)
    const replaced = await balsa(
      'members',
      'replace',
      node.id,
      '--endpoints',
      cluster.node('n2').clientAddress,
    )
    assert.equal(replaced.exitCode, 2)
    assert.ok(node.running)
  })
})
