import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { grpcError } from '../../src/rpc/grpc-errors.ts'
import { trailersOnly } from '../../src/rpc/trailers.ts'
import { invalid } from '../../src/wire/error-detail.ts'

/** gRPC's C core rejects metadata between 8 and 16 KiB at random: the larger, the more often. */
const SAFE_BYTES = 8 * 1024

describe('the status of a failed call', () => {
  for (const character of ['x', ' ', '“', '\ud800']) {
    it(`is small enough for every client, however many ${JSON.stringify(character)} its message has`, () => {
      const status = grpcError(invalid(character.repeat(100_000)))
      assert.ok(
        trailersOnly(status).length < SAFE_BYTES - 500,
        'with room for what a header list counts besides',
      )
      assert.match(status.details, /…$/)
    })
  }
})
