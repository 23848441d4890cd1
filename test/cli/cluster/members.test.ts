import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { MemberChange } from '../../../src/client/admin/members.ts'
import { UnavailableError } from '../../../src/common/errors.ts'
import { fakeWorld } from '../support/fake-context.ts'

const MEMBERS = ['n1', 'n2'].map((id, i) => ({
  ...{ id, peerAddress: `${id}:8001`, clientAddress: `${id}:7001` },
  ...{ voter: i === 0, leader: i === 0, connected: true, entriesBehind: i },
}))
const members = (): Promise<typeof MEMBERS> => Promise.resolve(MEMBERS)

describe('balsa members', () => {
  it('lists the members, as text and as JSON', async () => {
    const world = fakeWorld({ methods: { members } })
    assert.equal(await world.run('members'), 0)
    assert.match(world.stdout.text, /n1 +leader +n1:7001 +n1:8001 +up to date/)
    assert.match(world.stdout.text, /n2 +learner .* 1 entry behind/)
    const json = fakeWorld({ methods: { members } })
    await json.run('members', '--json')
    assert.deepEqual(JSON.parse(json.stdout.text), MEMBERS)
  })

  it('removes a member, and exits with 1 if there is no such member', async () => {
    const world = fakeWorld({ methods: { members, changeMembers: members } })
    assert.equal(await world.run('members', 'remove', 'n2'), 0)
    assert.equal(await world.run('members', 'remove', 'n3'), 1)
    assert.match(world.stderr.text, /n3 is not a member/)
    const changes = world.calls.filter(([name]) => name === 'changeMembers')
    assert.deepEqual(changes, [
      ['changeMembers', [{ action: 'remove', id: 'n2' }], { timeoutMs: 5000, force: false }],
    ])
  })

  it('offers a replaced node for promotion until it has caught up', async () => {
    let refusals = 1
    const changeMembers = ([change]: readonly MemberChange[]): Promise<typeof MEMBERS> =>
      change!.action === 'voter' && refusals-- > 0
        ? Promise.reject(new UnavailableError('n2 still lacks 2000 entries'))
        : members()
    const world = fakeWorld({ methods: { members, changeMembers } })
    assert.equal(await world.run('members', 'replace', 'n2'), 0)
    const actions = world.calls.map(([, changes]) => (changes as { action: string }[])[0]!.action)
    assert.deepEqual(actions, ['replace', 'voter', 'voter'])
  })
})
