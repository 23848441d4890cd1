import assert from 'node:assert/strict'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import type { Member } from '../../../src/client/admin/members.ts'
import { UnavailableError } from '../../../src/common/errors.ts'
import { fakeWorld, type FakeMethods, type FakeWorld } from '../support/fake-context.ts'
import { clusterFile, closed, connected, withLocalWorld, type LocalWorld } from '../support/local-cluster.ts'

const ready = /The cluster is ready/

/** The members that the fake cluster reports: the nodes in the file, all voters. */
function members(dir: string): Member[] {
  return clusterFile(dir).map(({ id, clientAddress, peerAddress }) => {
    return { id, clientAddress, peerAddress, voter: true, leader: false, connected: true, entriesBehind: 0 }
  })
}

/** Runs `balsa cluster …` alongside the `cluster start` process. */
async function cluster(
  dir: string,
  args: readonly string[],
  methods: FakeMethods = {},
): Promise<FakeWorld & { exit: number }> {
  const world = fakeWorld({ methods: { members: async () => members(dir), ...methods } })
  return Object.assign(world, { exit: await world.run('cluster', ...args, '--dir', dir) })
}

function idsIn(dir: string): string {
  return clusterFile(dir)
    .map(({ id }) => id)
    .join(' ')
}

async function stop({ world, exit }: ReturnType<LocalWorld['start']>): Promise<void> {
  world.signals.emit('SIGTERM')
  assert.equal(await exit, 0)
}

describe('balsa cluster add', () => {
  it('starts joining nodes with unique IDs and ports, even if two are added concurrently', () =>
    withLocalWorld(async ({ dir, start }) => {
      await start().world.stdout.waitFor(ready)
      const added = await Promise.all([cluster(dir, ['add']), cluster(dir, ['add'])])
      assert.deepEqual([...added.map(({ exit }) => exit), idsIn(dir)], [0, 0, 'n1 n2 n3 n4 n5'])
      // Either request may come first.
      const [first] = added.map(({ stdout }) => stdout.text).sort()
      assert.match(first!, /^Started n4 at [\d.:]+\nn4 is now a voter\. The cluster has \d nodes\.\n$/)
      const nodes = clusterFile(dir)
      assert.equal(new Set(nodes.flatMap((node) => [node.clientAddress, node.peerAddress])).size, 10)
      assert.match(nodes[4]!.restartCommand, new RegExp(`--id n5 .* --join ${nodes[0]!.clientAddress}$`))
      await connected(nodes[4]!.clientAddress)
    }))

  it('reports why a joining node exited', () =>
    withLocalWorld(async ({ dir, start }) => {
      await start([], { FAKE_FAIL: 'n4' }).world.stdout.waitFor(ready)
      const { exit, stderr } = await cluster(dir, ['add'], { members: async () => [] })
      assert.equal(exit, 3, stderr.text)
      assert.match(
        stderr.text,
        /n4 exited: the node could not start: the log ends below its mark\nLog: .*n4\.log/,
      )
    }))

  it('requires a running cluster without a relay', () =>
    withLocalWorld(async ({ dir, start }) => {
      assert.match((await cluster(dir, ['add'])).stderr.text, /no cluster is running in/)
      const run = start(['--relay'])
      await run.world.stdout.waitFor(ready)
      assert.match((await cluster(dir, ['add'])).stderr.text, /cannot add nodes to a cluster with a relay/)
      await stop(run)
      const late = await cluster(dir, ['add'])
      assert.equal(late.exit, 2)
      assert.match(late.stderr.text, /the cluster is not running: start it/)
    }))
})

describe('balsa cluster remove', () => {
  it('removes the member, then stops its process and keeps its data, which later starts ignore', () =>
    withLocalWorld(async ({ dir, start }) => {
      const run = start()
      await run.world.stdout.waitFor(ready)
      const before = clusterFile(dir)
      const socket = await connected(before[1]!.clientAddress)
      let wasAlive = false
      const { exit, stdout, calls } = await cluster(dir, ['remove', 'n2', '--force'], {
        changeMembers: async () => {
          wasAlive = !socket.closed
          return members(dir).filter(({ id }) => id !== 'n2')
        },
      })
      assert.deepEqual([exit, wasAlive], [0, true])
      assert.deepEqual(calls[0], [
        'changeMembers',
        [{ action: 'remove', id: 'n2' }],
        { force: true, timeoutMs: 5000 },
      ])
      await closed(socket)
      const kept = join(dir, 'removed', 'n2')
      assert.ok(stdout.text.includes(`The cluster has 2 nodes.\nIts data is kept in ${kept}`), stdout.text)
      assert.match(readFileSync(join(kept, 'log'), 'utf8'), /"up"/)
      assert.doesNotMatch(run.world.stdout.text, /exited|killed/)
      await stop(run)

      const wrong = fakeWorld()
      assert.equal(await wrong.run('cluster', 'start', '--dir', dir, '--base-port', '7001'), 2)
      assert.match(
        wrong.stderr.text,
        /nodes were added to or removed from this cluster: .* without --base-port/,
      )
      const again = start()
      await again.world.stdout.waitFor(ready)
      const after = clusterFile(dir)
      // The founders stay the same, because they identify the cluster.
      assert.deepEqual(
        after.map(({ id, clientAddress, restartCommand }) => [id, clientAddress, restartCommand]),
        [0, 2].map((i) => [before[i]!.id, before[i]!.clientAddress, before[i]!.restartCommand]),
      )
      assert.ok(!existsSync(join(dir, 'n2.log')))
    }))

  it('changes nothing if the cluster refuses or has no such node', () =>
    withLocalWorld(async ({ dir, start }) => {
      await start().world.stdout.waitFor(ready)
      const socket = await connected(clusterFile(dir)[1]!.clientAddress)
      const refused = await cluster(dir, ['remove', 'n2'], {
        changeMembers: () => Promise.reject(new UnavailableError('that would endanger the cluster')),
      })
      assert.equal(refused.exit, 3)
      assert.match(refused.stderr.text, /that would endanger the cluster/)
      assert.equal((await cluster(dir, ['remove', 'n9'])).exit, 1)
      assert.deepEqual([idsIn(dir), socket.closed], ['n1 n2 n3', false])
    }))
})
