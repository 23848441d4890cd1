import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { Level } from '../../src/kv/feature-level.ts'
import { segmentsIn } from '../../src/storage/log/segment-files.ts'
import { balsa } from '../cli/support/balsa.ts'
import { TestCluster, type TestNode } from '../support/cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { Writer } from './support/writer.ts'

/** Segments of under 2 MiB, of which the log keeps about six. */
const FLAGS = { '--memory': '256MiB', '--log-keep-bytes': '10MiB', '--checkpoint-interval-ms': '100' }
const HOLD = { '--max-feature-level': `${Level.Segments - 1}` }

function formatOf({ dataDir }: TestNode): number {
  const [json] = readFileSync(join(dataDir, 'identity'), 'utf8').split('\n')
  return (JSON.parse(json!) as { formatVersion: number }).formatVersion
}

function segmentsOf({ dataDir }: TestNode): number[] {
  return segmentsIn(readdirSync(dataDir)).filter((number) => number > 0)
}

async function write(cluster: TestCluster, prefix: string, mebibytes: number): Promise<Writer> {
  const writer = new Writer(cluster.client({ timeoutMs: 30_000 }), {
    prefix,
    inFlight: 2,
    valueBytes: 64 * 1024,
  })
  await writer.more(16 * mebibytes)
  await writer.stop()
  return writer
}

describe('the log of a cluster', () => {
  it('gets segments only with the feature level, and serves restarts, followers and tools from them', async () => {
    await using cluster = await TestCluster.create({ nodes: 3, flags: FLAGS })
    const [first, , last] = cluster.nodes as [TestNode, TestNode, TestNode]
    for (const node of cluster.nodes) node.start(node === last ? HOLD : {})
    const writers = [await write(cluster, 'held', 5)]
    await cluster.converged()
    for (const node of cluster.nodes) assert.deepEqual([formatOf(node), segmentsOf(node)], [3, []])

    await last.kill()
    last.start()
    await cluster.until(
      'the new format',
      async () => cluster.nodes.every((it) => formatOf(it) === 4) || undefined,
    )
    writers.push(await write(cluster, 'raised', 16))
    await cluster.until('the first segment to go', async () => !segmentsOf(first).includes(1) || undefined)

    await last.kill()
    writers.push(await write(cluster, 'missed', 6))
    await Promise.all(cluster.othersThan(last.id).map((node) => node.kill()))
    for (const node of cluster.nodes) node.start()
    await cluster.converged()
    assert.doesNotMatch(last.log, /snapshot/)
    for (const writer of writers) await writer.verify(cluster.client())

    await first.kill()
    assert.match((await balsa('recover', '--data', first.dataDir)).text, /No damage found/)
    const backup = join(temporaryDirectory(), 'backup')
    const copied = await balsa('backup', backup, '--data', first.dataDir)
    assert.equal(copied.exitCode, 0, copied.errors)
    const keys = writers.reduce((sum, { acknowledged }) => sum + acknowledged.length, 0)
    assert.match((await balsa('backup', 'verify', backup)).text, new RegExp(`: ${keys} keys`))
  })
})
