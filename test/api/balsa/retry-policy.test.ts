import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { Client, credentials } from '@grpc/grpc-js'
import { KV_METHODS } from '../../../src/requests/kv-methods.ts'
import type { Method } from '../../../src/requests/request.ts'
import { refusal } from '../../../src/wire/errors/error-detail.ts'
import { NO_BYTES } from '../../../src/wire/encoding/protobuf.ts'
import { TestLog } from '../../requests/support/applied.ts'
import { REQUESTS } from '../../requests/support/requests.ts'
import { routerOf, unaryHandlers } from '../../requests/support/router.ts'
import { testServer } from '../../rpc/support.ts'

type AnyMethod = Method<unknown, unknown>

const METHODS: readonly AnyMethod[] = [
  ...Object.values(KV_METHODS),
  { ...KV_METHODS.Put, kind: 'other', path: '/balsa.v1.Kv/Administrative' },
]

const retryPolicy = {
  maxAttempts: 2,
  initialBackoff: '0.001s',
  maxBackoff: '0.001s',
  backoffMultiplier: 1,
  retryableStatusCodes: ['UNAVAILABLE'],
}

describe('a stock client that retries UNAVAILABLE', () => {
  const server = testServer({})
  let client: Client
  let attempts: number
  let notExecuted: boolean

  before(async () => {
    const execute: AnyMethod['execute'] = (request) => {
      attempts++
      request.fail({ ...refusal('UNAVAILABLE', 'stopping'), notExecuted })
    }
    const failing = METHODS.map((method) => ({ ...method, execute }))
    server.addUnaryHandlers(unaryHandlers(routerOf({ isStopping: true }), new TestLog(), failing))
    const config = { methodConfig: [{ name: [{ service: 'balsa.v1.Kv' }], retryPolicy }] }
    client = new Client(`127.0.0.1:${await server.listen('127.0.0.1', 0)}`, credentials.createInsecure(), {
      'grpc.service_config': JSON.stringify(config),
    })
  })

  after(() => {
    client.close()
    server.destroy()
  })

  async function isRetried(
    path: string,
    request: Uint8Array,
    outcome: 'refused' | 'unknown',
  ): Promise<boolean> {
    attempts = 0
    notExecuted = outcome === 'refused'
    const same = (bytes: Buffer): Buffer => bytes
    await new Promise((resolve) => client.makeUnaryRequest(path, same, same, Buffer.from(request), resolve))
    return attempts > 1
  }

  for (const { kind, name, path, request } of METHODS) {
    it(`repeats ${path} only if that is safe`, async () => {
      const bytes = REQUESTS[name!][0]?.[1] ?? NO_BYTES
      assert.equal(await isRetried(path, bytes, 'refused'), true)
      assert.equal(await isRetried(path, bytes, 'unknown'), kind === 'read' || kind === 'session')
      if (kind !== 'command' || name === 'ChangeRights') return
      const inSession = request.encode({ ...(request.decode(bytes) as object), session: 1, sequence: 1 })
      assert.equal(await isRetried(path, inSession, 'unknown'), true)
    })
  }
})
