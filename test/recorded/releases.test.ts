import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { BalsaClient } from '../../src/client/client.ts'
import type { Entry } from '../../src/client/calls/results.ts'
import { balsa } from '../cli/support/balsa.ts'
import { TestNode } from '../support/cluster.ts'
import { LiveCluster, STABLE_LEADER } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'
import { recorded, unpackDirectory, type Answers, type RecordedEntry } from './recording.ts'
import { putOnce } from './small-cluster.ts'

function answersOf(format: number, name: string): Answers {
  return JSON.parse(recorded(format, `${name}-answers.json`).toString()) as Answers
}

function recordedEntry(entry: Entry | undefined): RecordedEntry {
  if (entry === undefined) return null
  const bytes = Buffer.from(entry.value)
  const shown =
    bytes.length < 100 ? bytes.toString('base64') : createHash('sha256').update(bytes).digest('hex')
  return [shown, entry.createRevision, entry.modRevision, entry.version]
}

/** Compares every revision up to `upTo` with the release's recorded responses. */
async function compare(client: BalsaClient, answers: Answers, upTo = answers.revision): Promise<void> {
  const keys = answers.keys.map((key) => Buffer.from(key, 'base64'))
  const first = Math.max(1, answers.compactedRevision)
  for (let revision = first; revision <= upTo; revision++) {
    const found = (await client.getMany(keys, { revision })).map(recordedEntry)
    assert.deepEqual(found, answers.history[revision - first], `revision ${revision}`)
  }
  if (answers.compactedRevision > 1)
    await assert.rejects(client.get('config/a', { revision: answers.compactedRevision - 1 }), {
      code: 'COMPACTED',
    })
}

/** Checks data that only later formats support. */
async function compareMore(client: BalsaClient): Promise<void> {
  assert.match(`${(await client.get('leased'))?.lease}`, /^[1-9]/)
  assert.deepEqual(
    (await client.accessControl()).roles.map(({ name }) => name),
    ['reader'],
  )
  assert.deepEqual(
    (await client.members()).map(({ id, voter }) => [id, voter]),
    ['n1', 'n2', 'n3'].map((id) => [id, true]),
  )
}

/** Checks that all nodes have applied the same entries and have the same state. */
async function agree(client: BalsaClient): Promise<void> {
  await until('the nodes to get to the same state', async () => {
    const { nodes } = await client.status()
    const states = new Set(nodes.map(({ lastApplied, stateHash }) => `${lastApplied} ${stateHash}`))
    if (states.size === 1) return true
    const hashes = new Set(nodes.map(({ stateHash }) => stateHash))
    const applied = new Set(nodes.map(({ lastApplied }) => lastApplied))
    assert.ok(
      applied.size > 1 || hashes.size === 1,
      'nodes that have applied the same differ in their states',
    )
    return false
  })
}

// If one of these fails, this version cannot use the data of an earlier release.
for (const format of [2, 3]) {
  describe(`data from the last release with directory format ${format}`, () => {
    for (const name of ['cluster', 'young'] as const) {
      it(`opens intact, and its three nodes resume and converge (${name})`, async () => {
        const dir = temporaryDirectory()
        unpackDirectory(format, dir, name)
        const answers = answersOf(format, name)
        for (const start of [1, 2]) {
          await using cluster = await LiveCluster.start(dir, 3, 'recorded', STABLE_LEADER)
          const { client } = cluster
          await compare(client, answers)
          const { leader, nodes } = await client.status()
          const node = nodes.find(({ id }) => id === leader)!
          for (const { session, key, revision } of answers.sessions)
            assert.equal(await putOnce(node, session, key), revision, 'a repeated write counts once')
          assert.deepEqual(await client.put('next', `${start}`), { revision: answers.revision + start })
          if (format >= 3 && name === 'cluster') await compareMore(client)
          await agree(client)
        }
      })
    }

    it('accepts a new node, which assigns the same revisions', async () => {
      const dir = temporaryDirectory()
      unpackDirectory(format, dir, 'young')
      await using cluster = await LiveCluster.start(dir, 3, 'recorded')
      const [port, peerPort] = await reservePorts(2)
      const flags = { '--join': cluster.addresses[0]!, '--min-free-bytes': '0' }
      const node = new TestNode('n4', join(dir, 'n4'), `127.0.0.1:${port}`, `127.0.0.1:${peerPort}`, flags)
      node.start()
      try {
        const { client } = cluster
        const votes = async () => (await client.members()).some(({ id, voter }) => id === 'n4' && voter)
        await until('n4 to vote', votes, { evidence: () => `\n${node.log}` })
        await client.put('next', 'four nodes')
        await agree(client)
        const { nodes } = await client.status()
        assert.deepEqual(
          nodes.map(({ id, revision }) => [id, revision]),
          ['n1', 'n2', 'n3', 'n4'].map((id) => [id, answersOf(format, 'young').revision + 1]),
        )
      } finally {
        await node.kill()
      }
    })

    it('has a backup that restores with its history', async () => {
      const parent = temporaryDirectory()
      const file = join(parent, 'backup')
      await writeFile(file, recorded(format, 'cluster-backup'))
      const verified = await balsa('backup', 'verify', file)
      assert.match(verified.text, /is intact/, verified.errors)
      const dir = join(parent, 'new')
      const restored = await balsa('restore', file, '--dir', dir, '--cluster-name', 'new')
      assert.equal(restored.exitCode, 0, restored.errors)
      await using cluster = await LiveCluster.start(dir, 3, 'new')
      const answers = answersOf(format, 'cluster')
      await compare(cluster.client, answers, answers.backupRevision)
      await agree(cluster.client)
    })
  })
}
