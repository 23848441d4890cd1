import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { allFeatures, LiveCluster, STABLE_LEADER } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { type EtcdCall, byGrpc } from './support/etcd-client.ts'

const b = (text: string): string => Buffer.from(text).toString('base64')
const put = (key: string, more: object = {}): object => ({ request_put: { key: b(key), ...more } })
const range = (key: string, more: object = {}): object => ({ request_range: { key: b(key), ...more } })
const exists = (key: string): object => ({ key: b(key), result: 'GREATER', target: 'VERSION', version: '0' })

interface Answer {
  readonly message?: string
  readonly responses?: readonly Record<string, { readonly kvs?: readonly Record<string, string>[] }>[]
}

const txn = (ask: EtcdCall, request: object): Promise<Answer> => ask('KV.Txn', request)
const entry = async (ask: EtcdCall, key: string): Promise<Record<string, string> | undefined> =>
  ((await ask('KV.Range', { key: b(key) })) as { kvs?: Record<string, string>[] }).kvs?.[0]

async function checkReferences(ask: EtcdCall, lease: string): Promise<void> {
  const key = `kept-${lease}`
  await ask('Lease.LeaseGrant', { ID: lease, TTL: '600' })
  const { header } = (await ask('KV.Put', { key: b(key), value: b('1'), lease })) as {
    header: { revision: string }
  }
  const { revision } = header
  await ask('KV.Put', { key: b(key), value: b('2'), ignore_lease: true })
  const steps = [put(key, { ignore_value: true, ignore_lease: true }), range(key, { revision })]
  const { responses } = await txn(ask, { success: steps })
  assert.equal(responses?.[1]?.response_range?.kvs?.[0]?.value, b('1'))
  const { value, lease: kept, version } = (await entry(ask, key))!
  assert.deepEqual([value, kept, version], [b('2'), lease, '3'])
  const missing = await txn(ask, { success: [put('other'), put('missing', { ignore_value: true })] })
  assert.equal(missing.message, 'etcdserver: key not found')
  assert.equal(await entry(ask, 'other'), undefined)
}

describe("etcd's transactions", () => {
  let cluster: LiveCluster
  const asks: (EtcdCall & Disposable)[] = []

  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 3, 'txn', STABLE_LEADER)
    await allFeatures(cluster.nodes)
    asks.push(...cluster.addresses.map(byGrpc))
  })
  after(async () => {
    for (const ask of asks) ask[Symbol.dispose]()
    await cluster[Symbol.asyncDispose]()
  })

  it('keep values and leases, and read older revisions', async () => {
    for (const [at, ask] of asks.entries()) await checkReferences(ask, `${at + 1}`)
  })

  it('are refused only for the branch that is taken', async () => {
    for (const [at, ask] of asks.entries()) {
      const steps = [
        put('x', { lease: '9' }),
        put('w', { lease: '-9' }),
        put('y', { ignore_lease: true }),
        range('x', { revision: '99999' }),
      ]
      const other = { compare: [exists('missing')], success: steps, failure: [put(`new-${at}`)] }
      assert.equal((await txn(ask, other)).responses?.length, 1)
      assert.equal((await txn(ask, { success: steps })).message, 'etcdserver: requested lease not found')
      const negative = await txn(ask, { success: [put('w', { lease: '-9' })] })
      assert.equal(negative.message, 'etcdserver: requested lease not found')
    }
  })

  it('evaluate nested conditions before the first write', async () => {
    for (const [at, ask] of asks.entries()) {
      const inner = { compare: [exists(`in-${at}`)], success: [put('z')] }
      await txn(ask, { success: [put(`in-${at}`), { request_txn: inner }] })
      assert.equal(await entry(ask, 'z'), undefined)
    }
  })
})
