import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { segmentsIn } from '../../src/storage/log/segment-files.ts'
import { balsa } from '../cli/support/balsa.ts'
import { TestCluster, type TestNode } from '../support/cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { Writer } from './support/writer.ts'

/** Segments of under 2 MiB, of which the log keeps about six. */
const FLAGS = { '--memory': '256MiB', '--log-keep-bytes': '10MiB', '--checkpoint-interval-ms': '100' }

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
  it('serves restarts, followers and tools from its segments', async () => {
    await using cluster = await TestCluster.start({ nodes: 3, flags: FLAGS })
    const [first, , last] = cluster.nodes as [TestNode, TestNode, TestNode]
    const writers = [await write(cluster, 'first', 21)]
    assert.deepEqual(cluster.nodes.map(formatOf), [4, 4, 4])
    await cluster.until('the first segment to go', async () => segmentsOf(first)[0]! > 1 || undefined)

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
