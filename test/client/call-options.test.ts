import assert from 'node:assert/strict'
import { getEventListeners, once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { after, before, describe, it } from 'node:test'
import type { CallOptions } from '../../src/client/arguments.ts'
import { grpcConnector } from '../../src/client/runtime.ts'
import { BalsaClient } from '../../src/index.ts'
import { allFeatures, startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'

type Method = Exclude<
  keyof BalsaClient,
  keyof NodeJS.EventEmitter | symbol | 'connected' | 'failFastSignal' | 'namespace' | 'close'
>

const ALL = { prefix: '' }
const first = (items: AsyncIterable<unknown>) => items[Symbol.asyncIterator]().next()

/** The type checker finds a method that is missing here. For a watch, `timeoutMs` means something else, and `lead` has none. */
const CALLS: Record<
  Exclude<Method, 'watch' | 'watchLeader' | 'lead'>,
  (client: BalsaClient, options: CallOptions) => Promise<unknown>
> = {
  connect: (client, options) => client.connect(options),
  put: (client, options) => client.put('a', '', options),
  putMany: (client, options) => client.putMany([['a', '']], options),
  delete: (client, options) => client.delete('a', options),
  cas: (client, options) => client.cas('a', { absent: true }, '', options),
  transaction: (client, options) => client.transaction({}, options),
  deleteInBatches: (client, options) => client.deleteInBatches({ prefix: 'k' }, options),
  deleteRange: (client, options) => client.deleteRange(ALL, options),
  update: (client, options) => client.update('a', () => '', options),
  updateMany: (client, options) => client.updateMany(['a'], () => [''], options),
  increment: (client, options) => client.increment('a', 1, options),
  keyTexts: (client, options) => first(client.keyTexts(ALL, options)),
  runOnce: (client, options) => client.runOnce('a', () => {}, options),
  jobs: (client, options) => first(client.jobs('', options)),
  forgetJob: (client, options) => client.forgetJob('a', options),
  touch: (client, options) => client.touch('a', options),
  compact: (client, options) => client.compact(1, options),
  get: (client, options) => client.get('a', options),
  getMany: (client, options) => client.getMany(['a'], options),
  read: (client, options) => client.read(['a'], options),
  scan: (client, options) => first(client.scan(ALL, options)),
  keys: (client, options) => first(client.keys(ALL, options)),
  list: (client, options) => first(client.list('', options)),
  history: (client, options) => first(client.history('a', options)),
  count: (client, options) => client.count(ALL, options),
  mirror: (client, options) => client.mirror(ALL, { ...options, wait: true }),
  lease: (client, options) => client.lease({ ...options, ttlMs: 10_000 }),
  lock: (client, options) => client.lock('a', options),
  elect: (client, options) => client.elect('a', options),
  leaderOf: (client, options) => client.leaderOf('a', options),
  status: (client, options) => client.status(options),
  leases: (client, options) => client.leases(options),
  revokeLease: (client, options) => client.revokeLease('1', options),
  members: (client, options) => client.members(options),
  changeMembers: (client, options) => client.changeMembers([], options),
  changeRights: (client, options) => client.changeRights({ action: 'disable' }, options),
  rights: (client, options) => client.rights(options),
  changeAccessControl: (client, options) => client.changeAccessControl({ action: 'disable' }, options),
  accessControl: (client, options) => client.accessControl(options),
  issueToken: (client, options) => client.issueToken(options),
  transferLeader: (client, options) => client.transferLeader(undefined, options),
}

describe('a call to a node that never responds', () => {
  const server = createServer((socket) => socket.on('error', () => {}).resume())
  let endpoint: string

  before(async () => {
    await once(server.listen(0, '127.0.0.1'), 'listening')
    endpoint = `127.0.0.1:${(server.address() as AddressInfo).port}`
  })
  after(() => server.close())

  for (const [name, call] of Object.entries(CALLS)) {
    it(`honors the signal and timeoutMs of ${name}`, async () => {
      await using client = new BalsaClient({ endpoints: [endpoint], timeoutMs: 3_600_000 })
      await assert.rejects(call(client, { signal: AbortSignal.abort() }), { code: 'ABORTED' })

      const controller = new AbortController()
      setImmediate(() => controller.abort())
      await assert.rejects(call(client, { signal: controller.signal }), { code: 'ABORTED' })
      assert.deepEqual(getEventListeners(controller.signal, 'abort'), [])

      if (name === 'status') await call(client, { timeoutMs: 5 })
      else await assert.rejects(call(client, { timeoutMs: 5 }), { code: /^(TIMEOUT|UNAVAILABLE)$/ })
    })
  }

  it('has an unknown outcome if it is an administrative change aborted after it started', async () => {
    const controller = new AbortController()
    const transfer = grpcConnector().transferLeadership(endpoint, '', 3_600_000, controller.signal)
    controller.abort()
    await assert.rejects(transfer, { code: 'OUTCOME_UNKNOWN' })
  })
})

describe('timeoutMs of a lock', () => {
  it('limits the wait for the holder, and leaves the queue', async (t) => {
    const node = await startLiveNode()
    t.after(() => node.stop())
    await allFeatures([node])
    await using client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
    const held = await client.lock('a', { timeoutMs: 60_000 })
    await assert.rejects(client.lock('a', { timeoutMs: 100 }), { code: 'TIMEOUT' })
    await until('the queue to shrink', async () => (await client.count({ prefix: 'a/' })) === 1)
    assert.equal(held.signal.aborted, false)
  })
})
