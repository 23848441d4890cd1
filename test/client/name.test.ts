import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import { clientHeaders } from '../../src/client/access/credentials.ts'

describe("a client's name", () => {
  it('is percent-encoded, and sent only if set', () => {
    assert.deepEqual(clientHeaders(undefined, 'ü 1%\n'), { 'balsa-client-name': '%C3%BC%201%25%0A' })
    assert.deepEqual(clientHeaders({ token: 't' }, undefined), { authorization: 'Bearer t' })
  })

  it('must be 1 to 100 characters of valid Unicode', () => {
    for (const name of ['', 'x'.repeat(101), 'a\ud800', 7, null]) {
      assert.throws(() => new BalsaClient({ endpoints: ['127.0.0.1:1'], name: name as string }), {
        code: 'INVALID_ARGUMENT',
        message: /^name must be/,
      })
    }
  })
})
