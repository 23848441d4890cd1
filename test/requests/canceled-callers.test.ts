import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { Router } from '../../src/requests/router.ts'
import type { Caller } from '../../src/rpc/message-stream.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'

const key = Buffer.from('k').toString('base64')
const leader = { name: key, key, rev: '2', lease: '7' }

/** The gateway shares its handlers with gRPC. */
const WRITES = {
  'v3/kv/put': { key },
  'v3/kv/deleterange': { key },
  'v3/kv/txn': { success: [{ request_put: { key } }] },
  'v3/kv/compaction': { revision: '1' },
  'v3/lease/grant': { TTL: '5' },
  'v3/lease/revoke': { ID: '7' },
  'v3/lease/keepalive': { ID: '7' },
  'v3/auth/role/add': { name: 'r' },
  'v3/lock/lock': { name: key, lease: '7' },
  'v3/lock/unlock': { key },
  'v3/election/campaign': { name: key, lease: '7' },
  'v3/election/proclaim': { leader },
  'v3/election/resign': { leader },
  'console/api/deleteKey': { key, seen: 2 },
}

describe('the router sees that a client has given up, so that it stops resending', () => {
  let node: LiveNode
  before(async () => allFeatures([(node = await startLiveNode())]))
  after(() => node[Symbol.asyncDispose]())

  for (const [path, body] of Object.entries(WRITES)) {
    it(path, async (t) => {
      const submitted = new Promise<Caller>((resolve) => {
        t.mock.method(Router.prototype, 'submit', (_method: unknown, _body: unknown, caller: Caller) => {
          if (caller.address !== undefined) resolve(caller)
        })
      })
      const origin = `http://${node.clientAddress}`
      const isEtcd = path.startsWith('v3')
      const headers: Record<string, string> = isEtcd ? { 'Grpc-Metadata-hasleader': 'true' } : { origin }
      const abort = new AbortController()
      const options = { method: 'POST', headers, body: JSON.stringify(body), signal: abort.signal }
      const responded = fetch(`${origin}/${path}`, options).then(async (response) =>
        assert.fail(await response.text()),
      )
      const caller = await Promise.race([submitted, responded])
      assert.deepEqual([caller.cancelled, caller.needsLeader === true], [false, isEtcd])
      abort.abort()
      await until('the cancellation', () => caller.cancelled)
    })
  }
})
