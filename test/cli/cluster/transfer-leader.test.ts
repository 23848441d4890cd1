import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { TimeoutError } from '../../../src/common/errors.ts'
import { fakeWorld } from '../support/fake-context.ts'

describe('balsa transfer-leader', () => {
  const methods = { transferLeader: () => Promise.resolve({ leader: 'n2', term: 4 }) }

  it('prints the new leader', async () => {
    const world = fakeWorld({ methods })
    assert.equal(await world.run('transfer-leader', 'n2'), 0)
    assert.equal(world.stdout.text, 'n2 is the leader in term 4\n')
    assert.equal(await world.run('transfer-leader', '--json'), 0)
    assert.match(world.stdout.text, /{"leader":"n2","term":4}\n$/)
    assert.deepEqual(world.calls, [
      ['transferLeader', 'n2', { timeoutMs: 5000 }],
      ['transferLeader', undefined, { timeoutMs: 5000 }],
    ])
  })

  it('exits with 3 if no node takes over', async () => {
    const failing = {
      transferLeader: () => Promise.reject(new TimeoutError('n2 has not taken over in time')),
    }
    const world = fakeWorld({ methods: failing })
    assert.equal(await world.run('transfer-leader', 'n2'), 3)
    assert.match(world.stderr.text, /n2 has not taken over in time/)
  })
})
