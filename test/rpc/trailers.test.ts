import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type ErrorCode, type ErrorReason, GRPC_STATUS, REASONS } from '../../src/common/errors.ts'
import { grpcError, internalStatus } from '../../src/rpc/grpc-errors.ts'
import { Headers } from '../../src/rpc/http2/headers.ts'
import { HeaderDecoder } from '../../src/rpc/http2/hpack.ts'
import { status } from '../../src/rpc/status.ts'
import { type CallStatus, trailersOnly } from '../../src/rpc/trailers.ts'
import { readResource } from '../../src/resources/files.ts'
import { FileDescriptors } from '../../src/server/descriptors.ts'
import { invalid, refusalFor } from '../../src/wire/errors/error-detail.ts'
import { statusDetailsIn } from '../support/status-details.ts'

/** gRPC's C core rejects metadata between 8 and 16 KiB at random: the larger, the more often. */
const SAFE_BYTES = 8 * 1024

function sent(failure: CallStatus, path = '/balsa.v1.Kv/Put'): Headers {
  const block = trailersOnly(failure, path)
  return new Headers(new HeaderDecoder().decode(block, 0, block.length, Infinity))
}

describe('the status of a failed call', () => {
  for (const text of ['x', ' ', '%', '“', 'xxx“', '😀', '\ud800']) {
    it(`is small and consistent, however many ${JSON.stringify(text)} its message has`, () => {
      const leader = { id: 'n'.repeat(64), clientAddress: 'h'.repeat(260), term: 1 }
      for (const count of [1, 225, 300, 301, 900, 901, 2700, 100_000]) {
        const details = text.repeat(count)
        const typed = grpcError({ ...invalid(details), leader, retryAfterMs: 1 })
        for (const headers of [sent(typed), sent({ code: status.INTERNAL, details })]) {
          // RFC 7541, section 4.1.
          const size = headers.fields.reduce((sum, [name, value]) => sum + name.length + value.length + 32, 0)
          assert.ok(size < SAFE_BYTES, `${size} bytes`)
          assert.equal(statusDetailsIn(headers).domain, 'balsa')
        }
        assert.equal(typed.details.endsWith('…'), Buffer.byteLength(details) > 900)
      }
    })
  }

  it('has every code and reason in its standard details', () => {
    for (const code of Object.keys(GRPC_STATUS) as ErrorCode[]) {
      const failure = grpcError({ code, message: 'no', notExecuted: false, leader: undefined })
      assert.deepEqual(statusDetailsIn(sent(failure)), {
        domain: 'balsa',
        reason: code === 'INVALID_ARGUMENT' ? 'INVALID_REQUEST' : code,
        metadata: { code, not_executed: 'false' },
      })
    }
    for (const reason of Object.keys(REASONS) as ErrorReason[])
      assert.equal(statusDetailsIn(sent(grpcError(refusalFor(reason, 'no')))).reason, reason)
    assert.equal(statusDetailsIn(sent(internalStatus(new Error('bug')))).reason, 'INTERNAL')
    assert.equal(statusDetailsIn(sent({ code: status.DEADLINE_EXCEEDED, details: 'late' })).reason, 'TIMEOUT')
  })

  it('has the other facts there too', () => {
    const leader = { id: 'n2', clientAddress: 'host:1', term: 1 }
    const facts = {
      leader,
      retryAfterMs: 2500,
      oldestRevision: 7,
      lasting: true,
      diagnosis: 'OLDER_RELEASE',
    } as const
    const { metadata, retryDelay } = statusDetailsIn(
      sent(grpcError({ ...refusalFor('RATE_LIMITED', 'no'), ...facts })),
    )
    assert.deepEqual(retryDelay, { seconds: 2, nanos: 500_000_000 })
    assert.deepEqual(metadata, {
      code: 'RESOURCE_EXHAUSTED',
      not_executed: 'true',
      leader: 'n2',
      leader_address: 'host:1',
      oldest_revision: '7',
      lasting: 'true',
      diagnosis: 'OLDER_RELEASE',
    })
  })

  it('has details that reflection describes, with their imports', async () => {
    const descriptors = await FileDescriptors.load(readResource('protos.json'))
    for (const name of ['ErrorInfo', 'RetryInfo'])
      assert.equal(descriptors.fileContaining(`google.rpc.${name}`)?.length, 2)
  })

  it("has no standard details in etcd's API", () => {
    assert.equal(
      sent(grpcError(invalid('no')), '/etcdserverpb.KV/Put').get('grpc-status-details-bin'),
      undefined,
    )
  })
})
