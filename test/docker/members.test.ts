import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { UnavailableError, type BalsaClient, type MemberChange } from '../../src/index.ts'
import { Rng } from '../../campaigns/sim/engine/rng.ts'
import { RegisterClients } from '../../campaigns/soak/register-clients.ts'
import { Writer } from '../cluster/support/writer.ts'
import { until } from '../support/until.ts'
import { ComposeCluster } from './support/compose.ts'

const FILES = ['docker-compose.yaml', 'docker/compose.members.yaml']

/** Retries until the leader accepts the change. It refuses unsafe changes while nodes are down. */
async function change(client: BalsaClient, wanted: MemberChange): Promise<void> {
  const isDone = () =>
    client.changeMembers([wanted]).then(
      () => true,
      (error: unknown) => {
        if (!(error instanceof UnavailableError)) throw error
        return false
      },
    )
  await until('the leader to agree', isDone, { timeoutMs: 120_000 })
}

describe('the members of a container cluster', () => {
  it('go from three to five to three until all are replaced, under load and kill -9, with no data loss', async () => {
    const cluster = await ComposeCluster.up({ files: FILES, basePort: 17_401, count: 6 })
    try {
      const client = cluster.client(30_000)
      const writer = new Writer(cluster.client(30_000), { prefix: 'docker', inFlight: 8, pauseMs: 10 })
      const registers = new RegisterClients([cluster.client(30_000), cluster.client(30_000)], {
        ...{ rng: Rng.of(1, 'registers'), inFlight: 3, pauseMs: 20 },
      })
      const voters = async (): Promise<string[]> =>
        (await client.members()).filter(({ voter }) => voter).map(({ id }) => id)
      const join = async (id: string, killed: string): Promise<void> => {
        await cluster.compose('up', '--detach', id)
        await cluster.kill(killed)
        await cluster.compose('start', killed)
        await until(`${id} to vote`, async () => (await voters()).includes(id), { timeoutMs: 120_000 })
      }
      const leave = async (id: string): Promise<void> => {
        await change(client, { action: 'remove', id })
        await cluster.compose('rm', '--stop', '--force', id)
      }
      await join('n4', 'n2')
      await join('n5', 'n3')
      assert.equal((await voters()).length, 5)
      await leave('n1')
      await leave('n2')
      assert.deepEqual(await voters(), ['n3', 'n4', 'n5'])
      await join('n6', 'n3')
      await leave('n3')
      await cluster.kill(await cluster.leader())
      await writer.more(100)
      await cluster.compose('start', 'n4', 'n5', 'n6')
      await Promise.all([writer.stop(), registers.stop()])
      assert.deepEqual(await voters(), ['n4', 'n5', 'n6'])
      await writer.verify(client)
      assert.equal(registers.problem(), undefined)
      const { nodes } = await cluster.until(({ nodes }) => {
        const alive = nodes.filter(({ reachable }) => reachable)
        return alive.length === 3 && new Set(alive.map(({ lastApplied }) => lastApplied)).size === 1
      }, 'the three new nodes have applied the same')
      const hashes = nodes.filter(({ reachable }) => reachable).map(({ stateHash }) => stateHash)
      assert.equal(new Set(hashes).size, 1)
    } finally {
      await cluster.down()
    }
  })
})
