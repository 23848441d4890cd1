import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { EtcdQueue } from '../../../src/api/etcd/coordination/queue.ts'
import { BlockingCaller } from '../../../src/api/queue/blocking-caller.ts'
import { guardsOf } from '../../requests/support/router.ts'
import type { EtcdNode } from '../../../src/api/etcd/node.ts'
import { encodedRead, type ReadRequest } from '../../../src/wire/keys/reads.ts'
import { rangeResponse } from '../../../src/wire/unary/reads.ts'

const PLACE = { key: Buffer.from('q/1f'), token: 5, seenAt: 5, isNew: true, lease: 0x1fn }

/**
 * A node that has applied everything up to a revision, while its leader is further ahead. It records its requests.
 */
function nodeAt(revision: number): { readonly node: EtcdNode; readonly asked: string[] } {
  const asked: string[] = []
  const own = { ...PLACE, value: Buffer.alloc(0), createRevision: 5, modRevision: 5, version: 1 }
  const read = ({ consistency }: ReadRequest) => {
    asked.push(consistency)
    const seen = consistency === 'stale' ? revision : 9
    const entries = seen < PLACE.token ? [] : [own]
    return Promise.resolve(
      encodedRead(Buffer.from(rangeResponse.encode({ revision: seen, entries, rest: undefined }))),
    )
  }
  return { node: { isCurrent: true, store: { read } } as unknown as EtcdNode, asked }
}

describe('a queue entry', () => {
  it('is looked up locally, and on the leader only if this node does not have it yet', async () => {
    const caller = new BlockingCaller({}, guardsOf())
    for (const [revision, seen, reads] of [
      [5, 5, ['stale']],
      [4, 9, ['stale', 'linearizable']],
    ] as const) {
      const { node, asked } = nodeAt(revision)
      assert.equal(await new EtcdQueue(node, Buffer.from('q')).wait(PLACE, caller), seen)
      assert.deepEqual(asked, reads)
    }
  })
})
