import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { BalsaClient } from '../../../src/client/client.ts'
import { clientHeaders } from '../../../src/client/access/credentials.ts'
import { unaryCall } from '../../../src/client/network/unary-call.ts'
import { NO_BYTES } from '../../../src/wire/encoding/protobuf.ts'
import { leaseListMethod, locksMethod, type UnaryMethod, usageMethod } from '../../../src/wire/services.ts'
import { NO_USAGE, type UsageReport } from '../../../src/wire/admin/usage.ts'
import { balsa } from '../../cli/support/balsa.ts'
import { allFeatures, LiveCluster } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const USAGE = { prefix: NO_BYTES, separators: [], children: 10, largest: 10 }
const LOCKS = { prefix: NO_BYTES, after: NO_BYTES, limit: 10, waiters: 10 }
const LEASES = { after: 0n, limit: 10, expiringKeys: true }

const namesOf = (rows: readonly { readonly name: Uint8Array }[]): string[] =>
  rows.map(({ name }) => Buffer.from(name).toString()).sort()

describe('usage, locks and leases with access control', () => {
  let cluster: LiveCluster
  let root: BalsaClient

  function call<Request, Response>(
    user: string | undefined,
    method: UnaryMethod<Request, Response>,
    request: Request,
    endpoint = cluster.addresses[0]!,
  ): Promise<Response> {
    const headers = clientHeaders(user === undefined ? undefined : { user, password: 'secret' }, undefined)
    return unaryCall(endpoint, method, request, 20_000, { headers })
  }

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 3, 'inspection', { electionMs: '1000' })
    await allFeatures(cluster.nodes)
    for (const line of [
      'user add root secret',
      'user add ada secret',
      'role add a',
      'role grant a read a/ --prefix',
      'user grant ada a',
      'auth enable',
    ]) {
      const { exitCode, errors } = await balsa('--endpoints', cluster.addresses.join(), ...line.split(' '))
      assert.equal(exitCode, 0, errors)
    }
    root = new BalsaClient({ endpoints: cluster.addresses, login: { user: 'root', password: 'secret' } })
    for (const name of ['a/lock', 'b/lock']) await root.lock(name, { ttlMs: 60_000 })
  })
  after(async () => {
    await root.close()
    await cluster[Symbol.asyncDispose]()
  })

  it('are served through every node, and cover what the user may read', async () => {
    for (const endpoint of cluster.addresses) {
      for (const [user, prefixes] of [
        ['root', ['a/', 'b/']],
        ['ada', ['a/']],
      ] as const) {
        const usage = await call(user, usageMethod, USAGE, endpoint)
        assert.deepEqual([namesOf(usage.children), usage.largest.length], [prefixes, prefixes.length])
        const { locks } = await call(user, locksMethod, LOCKS, endpoint)
        assert.deepEqual(
          namesOf(locks),
          prefixes.map((prefix) => `${prefix}lock`),
        )
        const { leases } = await call(user, leaseListMethod, LEASES, endpoint)
        assert.deepEqual(
          leases.map(({ owner, leftMs }) => [owner?.pid, leftMs > 0]),
          prefixes.map(() => [process.pid, true]),
        )
      }
    }
  })

  it('are refused without a login', async () => {
    for (const user of [undefined, 'nobody']) {
      await assert.rejects(call(user, usageMethod, USAGE), { code: 'UNAUTHENTICATED' })
      await assert.rejects(call(user, locksMethod, LOCKS), { code: 'UNAUTHENTICATED' })
      await assert.rejects(call(user, leaseListMethod, LEASES), { code: 'UNAUTHENTICATED' })
    }
  })

  it('check a report before resuming it', async () => {
    const cursor = { next: Buffer.from('b'), keysLeft: 0, child: undefined }
    const resume: UsageReport = { ...(await call('ada', usageMethod, USAGE)), total: NO_USAGE, cursor }
    assert.equal((await call('ada', usageMethod, { ...USAGE, resume })).total.keys, 0)
    for (const request of [
      { ...USAGE, resume, prefix: Buffer.from('a/') },
      { ...USAGE, resume: { ...resume, total: { ...NO_USAGE, bytes: Number.MAX_SAFE_INTEGER } } },
      { ...USAGE, children: 1001 },
    ])
      await assert.rejects(call('root', usageMethod, request), { code: 'INVALID_ARGUMENT' })
  })
})
