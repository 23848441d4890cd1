import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ClusterSurvey } from '../../src/console/cluster/survey.ts'
import { status } from '../../src/rpc/status.ts'
import { type NodeActivity, statusResponse, type StatusResponse } from '../../src/wire/admin/cluster.ts'
import { ManualClock } from '../support/manual-clock.ts'

/** Surveys the follower n1 and its leader n2. Each takes a sample on every full second. */
function surveying(leaderResponse?: () => Promise<StatusResponse>) {
  const clock = new ManualClock()
  const began = clock.now()
  const peer = { id: 'n2', clientAddress: 'b:1', connected: true, refusal: '' }
  const asked: string[] = []
  const survey = new ClusterSurvey({
    clock,
    view: () => ({ id: 'n1', term: 2, leader: 'n2', peers: [{ ...peer }] }),
    learners: () => [],
    fetchStatus(id) {
      asked.push(id)
      if (id === 'n2' && leaderResponse) return leaderResponse()
      return Promise.resolve({
        ...statusResponse.decode(new Uint8Array()),
        ...{ id, term: 2, leader: 'n2', role: id === 'n2' ? 'leader' : 'follower', health: 'serving' },
        activity: [{ ageMs: (clock.now() - began) % 1000 } as NodeActivity],
      })
    },
  })
  const leader = async (sinceMs = Infinity) => (await survey.overview(sinceMs)).nodes[1]!
  return { clock, peer, asked, survey, leader }
}

const failing = (code: number) => () => Promise.reject(Object.assign(new Error('no'), { code }))

describe('the cluster survey', () => {
  it('polls each node once per second for all tabs, and not at all without any', async () => {
    const { clock, asked, leader } = surveying()
    for (let i = 0; i < 4; i++) {
      await Promise.all(Array.from({ length: 10 }, () => leader()))
      clock.pass(500)
    }
    await clock.advance(60_000)
    assert.deepEqual(asked, ['n1', 'n2', 'n1', 'n2'])
  })

  it("shows a broken connection immediately, and keeps that node's samples without duplicates", async () => {
    const { peer, leader } = surveying()
    for (const connected of [true, false, true]) {
      peer.connected = connected
      const { reachable, details, activity } = await leader()
      assert.deepEqual([reachable, details !== undefined, activity.length], [connected, connected, 1])
    }
  })

  it('sends a page only the samples that it lacks', async () => {
    const { clock, leader } = surveying()
    await leader()
    clock.pass(1900)
    assert.deepEqual((await leader(100)).activity, [{ ageMs: 900 }])
    assert.deepEqual((await leader()).activity, [{ ageMs: 1900 }, { ageMs: 900 }])
  })

  it('distinguishes a node that rejects the request from a hung one', async () => {
    const { leader, nodes } = await surveying(failing(status.UNAVAILABLE)).survey.overview(0)
    assert.deepEqual([leader, nodes[1]!.reachable], ['n2', true])
    assert.equal(nodes[1]!.health, 'connected, but does not report its status')
    assert.equal((await surveying(failing(status.DEADLINE_EXCEEDED)).leader()).reachable, false)
  })

  it('responds without waiting for a slow node', async () => {
    const { clock, leader } = surveying(() => new Promise(() => {}))
    const answer = leader()
    await clock.advance(150)
    assert.match((await answer).health, /has not responded yet/)
  })
})
