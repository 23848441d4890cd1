import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { injected, injectionObstacle, type InjectedError } from '../../cluster/support/injection.ts'
import { Writer } from '../../cluster/support/writer.ts'
import { TestCluster, type ProcessOptions, type TestNode } from '../../support/cluster.ts'
import { needs } from '../../support/needs.ts'

/** Makes every sync on a node fail with `error`, starting with the `nth`. */
function failingSync(error: InjectedError, nth: number): ProcessOptions {
  return injected({ call: 'fdatasync', error, nth })
}

const STRACE = { what: 'strace, and permission to trace', isMet: injectionObstacle() === undefined }

describe('a failing disk', needs(STRACE), () => {
  it('EIO on a follower: it exits immediately with 5 and logs why, the others continue, and it restarts cleanly', async () => {
    await using cluster = await TestCluster.start()
    const leader = await cluster.leader()
    const [victim] = cluster.othersThan(leader.id)
    await victim!.stop()
    victim!.start({}, failingSync('EIO', 25))
    await continuesWithout(cluster, victim!, 5, /Input\/output error|EIO/)
  })

  it('ENOSPC on the leader: it exits with 6, no acknowledged write is lost, and the client fails over', async () => {
    await using cluster = await TestCluster.start()
    const victim = await leaderUnder(cluster, failingSync('ENOSPC', 40))
    await continuesWithout(cluster, victim, 6, /no space left on device\. Free up/)
  })

  it('EIO on first start: it exits with 5, and the next start recreates the directory', async () => {
    await using cluster = await TestCluster.create({ nodes: 1 })
    const [node] = cluster.nodes
    node!.start({}, failingSync('EIO', 1))
    assert.deepEqual(await node!.ended, { code: 5, signal: null }, node!.log.slice(-3000))
    node!.start()
    await cluster.client().put('a', '1')
  })
})

/** Writes until the victim exits, then while it is down, and again after it rejoins. */
async function continuesWithout(
  cluster: TestCluster,
  victim: TestNode,
  code: number,
  words: RegExp,
): Promise<void> {
  const writer = new Writer(cluster.client(), { prefix: victim.id, inFlight: 8 })
  assert.deepEqual(await victim.ended, { code, signal: null }, victim.log.slice(-3000))
  assert.match(victim.log.slice(-3000), words)
  await writer.more(50)
  victim.start()
  await writer.more(50)
  await writer.stop()
  await cluster.converged()
  await writer.verify(cluster.client())
  assert.deepEqual([writer.failed, writer.unknown], [[], []])
}

/** Restarts the nodes, one of them with the fault injected, so that this one becomes leader. */
async function leaderUnder(cluster: TestCluster, surroundings: ProcessOptions): Promise<TestNode> {
  const [victim, ...others] = cluster.nodes
  await Promise.all(cluster.nodes.map((node) => node.stop()))
  const own = async () => (await cluster.statuses()).find(({ id }) => id === victim!.id)
  victim!.start({}, surroundings)
  await cluster.until('the faulty node to be up', own)
  // It requests their votes on every heartbeat, and their longer timeouts give it time to win.
  for (const node of others) node.start({ '--heartbeat-ms': '600', '--election-ms': '2000' })
  await cluster.until('the faulty node to lead', async () => (await own())?.role === 'leader' || undefined)
  return victim!
}
