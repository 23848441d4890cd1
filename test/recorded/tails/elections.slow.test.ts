import assert from 'node:assert/strict'
import { before, describe, it } from 'node:test'
import type { BalsaClient } from '../../../src/index.ts'
import { NEWEST_LEVEL } from '../../../src/kv/feature-level.ts'
import type { EmbeddedNode } from '../../../src/server/embedded.ts'
import { peersOf, type Settings } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { LEVELS, MAJORITIES, type Majority, readTails, unpack } from './recording.ts'
import { loginOf, memberOf, Release, serveUnavailableBucket } from './release.ts'

const release = new Release()

/** Resolves to the nodes' levels and hashes at a moment when all have applied the same entries. */
function statesOf(client: BalsaClient, count: number) {
  return until(`${count} nodes to apply the same entries`, async () => {
    const { nodes } = await client.status()
    const [first] = nodes
    const isSettled = nodes.every(
      ({ reachable, lastApplied }) => reachable && lastApplied === first!.lastApplied,
    )
    return nodes.length === count && isSettled && nodes.map((node) => [node.featureLevel, node.stateHash])
  })
}

// `record-tails.ts` describes the directories.
describe('three nodes of 0.7.0 that crashed with different logs', () => {
  before(serveUnavailableBucket)

  for (const level of LEVELS) {
    for (const [name, majority] of Object.entries(MAJORITIES)) {
      it(`rise from level ${level}, and end as 0.7.0 did, after an election ${name}`, async () => {
        const tails = readTails(level)
        const expected = tails.contents[name as Majority]
        const login = loginOf(tails)
        using _ = release.lowerLimits(tails.limits)
        const peers = await peersOf(3)
        await using cleanup = new AsyncDisposableStack()
        const nodes: EmbeddedNode[] = []
        const start = async (settings: Settings): Promise<void> =>
          void nodes.push(cleanup.adopt(await release.start(settings, login), (node) => node.kill()))
        const startMember = (id: string) => start(memberOf(id, unpack(tails.directories[id]!), peers))

        for (const id of majority) await startMember(id)
        await until('the level to rise without the third node', () =>
          nodes.every((node) => node.probe!().clusterLevel === NEWEST_LEVEL),
        )
        assert.deepEqual(await release.contentsOf(nodes, login), expected)

        await startMember(majority[0] === 'n1' ? 'n2' : 'n1')
        const join = nodes[0]!.clientAddress
        await start({ id: 'n4', data: temporaryDirectory(), peerListen: '127.0.0.1:0', join })
        await using client = release.connect(nodes, login)
        const states = await statesOf(client, 4)
        assert.deepEqual(states, Array(4).fill([NEWEST_LEVEL, states[0]![1]]))
        assert.deepEqual(await release.contentsOf(nodes, login), expected)

        if (tails.oldToken === undefined) return
        for (const node of nodes) {
          await using holder = release.connect([node], { token: tails.oldToken })
          await assert.rejects(holder.get('committed', { consistency: 'stale' }), { code: 'UNAUTHENTICATED' })
        }
      })
    }
  }
})
