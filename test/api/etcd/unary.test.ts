import assert from 'node:assert/strict'
import { it } from 'node:test'
import { methodsOf, loadEtcdProtos } from '../../../src/api/etcd/messages.ts'
import { unaryHandler } from '../../../src/api/etcd/calls.ts'
import type { UnaryCall } from '../../../src/rpc/unary-call.ts'
import type { CallStatus } from '../../../src/rpc/trailers.ts'

it('an etcd response that cannot be sent fails its call, not the node', async () => {
  const { Compact } = methodsOf(loadEtcdProtos(), 'etcdserverpb.KV')
  const { unexpected } = await new Promise<CallStatus>((resolve) => {
    // This happens when a response's JSON exceeds the maximum string length.
    const answer = (): never => {
      throw new RangeError('Invalid string length')
    }
    const call = {
      request: Buffer.alloc(0),
      respond: answer,
      fail: resolve,
    }
    unaryHandler(Compact!, async () => Promise.resolve({}))(call as unknown as UnaryCall)
  })
  assert.deepEqual(unexpected?.error, new RangeError('Invalid string length'))
})
