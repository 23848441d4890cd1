import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { checkHead } from '../../src/standby/verification.ts'

describe("a standby's check of its source", () => {
  const known = { clusterId: Buffer.alloc(16, 1), identity: Buffer.alloc(16, 2), ancestors: [] }

  it('accepts the same cluster at the same or a later revision', () => {
    for (const revision of [7, 9]) assert.equal(checkHead({ ...known, revision }, known, 7), true)
  })

  it('refuses a cluster that was created again under the same name, even if it is further ahead', () => {
    const head = { ...known, identity: Buffer.alloc(16, 3), revision: 9 }
    assert.throws(() => checkHead(head, known, 7), /another cluster than before/)
  })

  it('refuses the same cluster at an earlier revision', () => {
    assert.throws(() => checkHead({ ...known, revision: 6 }, known, 7), /back at revision 6/)
  })
})
