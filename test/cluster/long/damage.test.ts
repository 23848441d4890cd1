import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { systemClock } from '../../../src/common/clock.ts'
import {
  decodeMeta,
  encodeMeta,
  META_KEY,
  Prefix,
  prefixBytes,
  sealedRecord,
} from '../../../src/kv/layout.ts'
import { changeSize, RowReader, writeChange } from '../../../src/kv/rows/change.ts'
import { ElementKind, SetHash } from '../../../src/kv/set-hash.ts'
import { LevelStateStore } from '../../../src/storage/state/level-state-store.ts'
import { NodeDisk } from '../../../src/storage/node-disk.ts'
import { TestCluster, type TestNode } from '../../support/cluster.ts'

const CLI = fileURLToPath(new URL('../../../dist/cli/main.js', import.meta.url))
function balsa(...args: string[]): Promise<{ code: number; out: string }> {
  return new Promise((resolve) => {
    execFile(process.execPath, [CLI, ...args], (error, stdout, stderr) => {
      const code = error === null ? 0 : typeof error.code === 'number' ? error.code : -1
      resolve({ code, out: stdout + stderr })
    })
  })
}

/** Flips a bit in the middle of the largest file of this kind. Returns its path. */
function flip(node: TestNode, database: string, kind: RegExp): string {
  const directory = join(node.dataDir, database)
  const files = readdirSync(directory)
    .filter((name) => kind.test(name))
    .map((name) => ({ path: join(directory, name), bytes: readFileSync(join(directory, name)) }))
    .sort((a, b) => b.bytes.length - a.bytes.length)
  const { path, bytes } = files[0]!
  bytes[bytes.length >> 1]! ^= 1
  writeFileSync(path, bytes)
  return path
}

async function fill(cluster: TestCluster, puts: number, bytes: number): Promise<void> {
  const client = cluster.client()
  const value = Buffer.alloc(bytes, 'x')
  // In rounds, so that the log gets several batches.
  for (let round = 0; round < 10; round++) {
    const keys = Array.from({ length: puts / 10 }, (_, i) => `key ${10 * i + round}`)
    await Promise.all(keys.map((key) => client.put(key, value)))
  }
}

async function follower(cluster: TestCluster): Promise<TestNode> {
  const leader = await cluster.leader()
  return cluster.othersThan(leader.id)[0]!
}

describe('a node with damaged data', () => {
  it('does not vote, acknowledge or serve if its log is damaged, and the cluster continues', async () => {
    await using cluster = await TestCluster.start()
    await fill(cluster, 50, 2000)
    const node = await follower(cluster)
    await node.kill()
    const file = flip(node, 'log', /\.log$/)
    node.start()
    assert.deepEqual(await node.ended, { code: 4, signal: null })
    assert.ok(node.log.includes(file), node.log)
    assert.match(node.log, /balsa recover --data/)
    assert.doesNotMatch(node.log.slice(node.log.indexOf(file)), /peer connected/)
    const client = cluster.client()
    await client.put('after', 'all')
    assert.equal((await client.get('after'))!.text(), 'all')

    const told = await balsa('recover', '--data', node.dataDir, '--yes')
    assert.equal(told.code, 4, told.out)
    assert.match(told.out, /may have forgotten a vote/)
    assert.ok(told.out.includes(file), told.out)
    const done = await balsa('recover', '--data', node.dataDir, '--set-aside')
    assert.equal(done.code, 0, done.out)
    assert.ok(readdirSync(`${node.dataDir}.damaged-1`).includes('identity'))
  })

  it("stops if scrubbing or a majority finds its state corrupt, and recovers with another node's state", async () => {
    const flags = {
      '--checkpoint-interval-ms': '100',
      // Less than the initial data, so that the log is trimmed, but more than the later writes, so that no node gets
      // a snapshot, which would erase the damage before it is found.
      '--log-keep-bytes': '256KiB',
      '--log-tail-bytes': '64KiB',
      '--scrub-interval-ms': '200',
      '--compare-states-ms': '100',
    }
    await using cluster = await TestCluster.start({ flags })
    await fill(cluster, 80, 8000)
    const node = await follower(cluster)
    const client = cluster.client()
    await cluster.until('the log to be cut', async () => {
      await client.put('again', 'x')
      const status = (await cluster.statuses()).find(({ id }) => id === node.id)
      return (status?.firstIndex ?? 1) > 1 ? true : undefined
    })
    const endpoints = cluster.othersThan(node.id).map(({ clientAddress }) => clientAddress)
    const recover = ['recover', '--data', node.dataDir, '--endpoints', endpoints.join(','), '--json']

    await node.stop()
    const before = node.log.length
    node.start()
    await cluster.until('a pass', () =>
      node.log.slice(before).includes('scrubbing found no damage') ? true : undefined,
    )
    const state = stateOf(node)
    const file = flip(node, state, /\.ldb$/)
    await waitForExit(cluster, node)
    assert.deepEqual(await node.ended, { code: 4, signal: null })
    assert.match(node.log, /scrubbing found damage/)
    assert.ok(node.log.includes(file), node.log)
    await client.put('after', 'all')
    const first = await balsa(...recover, '--yes')
    assert.equal(first.code, 0, first.out)
    const report = JSON.parse(first.out.split('\n').find((line) => line.startsWith('{'))!) as object
    assert.deepEqual({ ...report, damaged: 'state', done: true, node: node.id }, report)
    assert.ok(readdirSync(node.dataDir).includes(`damaged-1-${state}`))
    node.start()
    await cluster.converged()

    await node.stop()
    await forge(node, 'key 1', 'not what was written')
    node.start()
    await waitForExit(cluster, node)
    assert.deepEqual(await node.ended, { code: 4, signal: null })
    assert.match(node.log, /a majority disagrees with it/)
    const second = await balsa(...recover, '--rebuild', '--yes')
    assert.equal(second.code, 0, second.out)
    node.start()
    await cluster.converged()
  })
})

/** Waits until the node stops on its own, and reports the nodes' logs if it does not. */
async function waitForExit(cluster: TestCluster, node: TestNode): Promise<void> {
  await cluster.until(`${node.id} to stop`, () => (node.running ? undefined : true))
}

/** The name of the node's state, which a snapshot may have replaced. */
function stateOf(node: TestNode): string {
  return readdirSync(node.dataDir).find((name) => name.startsWith('state-'))!
}

/**
 * Changes a value without the node's knowledge, keeping all checksums valid, as a hardware fault or a Balsa bug
 * could.
 */
async function forge(node: TestNode, key: string, value: string): Promise<void> {
  const disk = await NodeDisk.open(node.dataDir)
  const store = new LevelStateStore({
    disk,
    name: stateOf(node),
    clock: systemClock(),
    createIfMissing: false,
  })
  await store.open()
  let found: { storeKey: Uint8Array; row: Uint8Array; position: number; revision: number } | undefined
  for await (const page of store.scan(prefixBytes(Prefix.Row))) {
    for (const [storeKey, row] of page) {
      for (const change = new RowReader(row); change.next();) {
        const { position, revision } = change
        if (change.key.toString() !== key || revision <= (found?.revision ?? 0)) continue
        found = { storeKey, row, position, revision }
      }
    }
  }
  const { storeKey, row, position } = found!
  const meta = decodeMeta(store.get(META_KEY)!)
  const hash = new SetHash(meta.keysHash)
  const parts: Buffer[] = []
  for (const change = new RowReader(row); change.next();) {
    const isForged = change.position === position
    const given = isForged ? Buffer.from(value) : change.value
    const part = Buffer.alloc(changeSize(change.key, given, change))
    writeChange(part, 0, change.key, given, change)
    parts.push(part)
    if (!isForged) continue
    const forged = new RowReader(sealedRecord(storeKey, part))
    forged.next()
    const { revision, version, createRevision } = change
    hash.subtract(ElementKind.Key, change.checksum, revision, version, createRevision, 0)
    hash.add(ElementKind.Key, forged.checksum, revision, version, createRevision, 0)
  }
  await store.write([
    [storeKey, sealedRecord(storeKey, Buffer.concat(parts))],
    [META_KEY, encodeMeta({ ...meta, keysHash: hash.value })],
  ])
  await store.close()
}
