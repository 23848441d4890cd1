import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { BalsaClient } from '../../src/client/client.ts'
import { UnreachedError } from '../../src/client/network/unary-call.ts'
import { UnavailableError } from '../../src/common/errors.ts'
import { Outcome, warmCluster } from './support.ts'

const REFUSED = new UnreachedError('connection refused')

const CALLS = [
  ['members', 'askMembers', false, (client: BalsaClient) => client.members()],
  ['issueToken', 'issueToken', false, (client: BalsaClient) => client.issueToken()],
  ['transferLeader', 'transferLeadership', true, (client: BalsaClient) => client.transferLeader('n3')],
] as const

for (const [name, method, isWrite, call] of CALLS) {
  describe(`${name}, when the leader stops just after it was found,`, () => {
    async function failingOnceWith(error: Error) {
      const { client, clock, cluster } = await warmCluster()
      let attempts = 0
      Object.assign(cluster, {
        [method]: async () => (attempts++ === 0 ? Promise.reject(error) : { members: [], leader: 'n3' }),
      })
      const outcome = new Outcome<unknown>(call(client))
      await clock.advance(1000)
      return [outcome.error, attempts]
    }

    it('repeats a request that did not arrive', async () => {
      assert.deepEqual(await failingOnceWith(REFUSED), [undefined, 2])
    })

    it(`${isWrite ? 'does not repeat' : 'repeats'} one whose connection broke`, async () => {
      const broken = new UnavailableError('the connection was reset', { outcomeUnknown: isWrite })
      assert.deepEqual(await failingOnceWith(broken), isWrite ? [broken, 1] : [undefined, 2])
    })

    it('gives up at its timeout, with the cause', async () => {
      const { client, clock, cluster } = await warmCluster(2000)
      Object.assign(cluster, { [method]: () => Promise.reject(REFUSED) })
      const outcome = new Outcome<unknown>(call(client))
      await clock.advance(2000)
      assert.equal(outcome.error, REFUSED)
    })
  })
}
