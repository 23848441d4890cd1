import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { setLimit } from '../../src/client/admin/operator-call.ts'
import { AbortedError, BalsaClient, BalsaError, type CallOptions, LockLostError } from '../../src/index.ts'
import { CompositeCall } from '../../src/client/calls/composite-call.ts'
import { lostError } from '../../src/client/locks/exclusive.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { CALLS, ENDLESS_CALLS } from '../support/client-calls.ts'
import { DAY_MS } from '../../src/common/units.ts'

const ALL_CALLS = { ...CALLS, ...ENDLESS_CALLS }
const METHOD = new RegExp(`(?<=^|: )(${Object.keys(ALL_CALLS).join('|')})(?=( "[^"]*"| \\d+)?: )`, 'g')

async function assertNamed(
  client: BalsaClient,
  methods: readonly string[],
  options: CallOptions = {},
): Promise<void> {
  const misnamed: string[] = []
  for (const [method, call] of Object.entries(ALL_CALLS).filter(([name]) => methods.includes(name))) {
    const error = await (async () => call(client, options))().catch((thrown: unknown) => thrown)
    if (!(error instanceof BalsaError) || error.message.match(METHOD)?.join() !== method)
      misnamed.push(`${method}: ${String(error)}`)
  }
  assert.deepEqual(misnamed, [])
}

describe('an error names the method that was called, and no other', () => {
  let node: LiveNode
  let client: BalsaClient

  before(async () => {
    await allFeatures([(node = await startLiveNode())])
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
  })
  after(async () => {
    await client.close()
    await node.stop()
  })

  it('for an unknown option', () => assertNamed(client, Object.keys(ALL_CALLS), { typo: 1 } as CallOptions))

  it('for an abort', () => assertNamed(client, Object.keys(CALLS), { signal: AbortSignal.abort() }))

  it('for a closed client', async () => {
    const closed = new BalsaClient({ endpoints: [node.clientAddress] })
    await closed.close()
    await assertNamed(closed, [...Object.keys(CALLS), 'watch', 'watchLeader'])
  })

  it('for a write that is refused after other requests have succeeded', async () => {
    const quota = { prefix: Buffer.from('full/'), maxBytes: 1, maxKeys: 0, mode: 'enforce' } as const
    await setLimit({ action: 'setQuota', quota }, { endpoints: [node.clientAddress], timeoutMs: 60_000 })
    await assertNamed(client.namespace('full/'), ['update', 'updateMany', 'lock', 'runOnce', 'elect', 'lead'])
  })

  it('in a quoted cause, and keeps its class and fields', async () => {
    const cause = (await client.read([]).catch((error: unknown) => error)) as Error
    const failure = new CompositeCall('lock').run(() => Promise.reject(lostError('it was lost', cause, 7)))
    await assert.rejects(failure, LockLostError)
    await assert.rejects(failure, { message: 'it was lost: at least one key is required', cause, result: 7 })
  })

  it("unless it is the application's own", async () => {
    const own = (await client.get('').catch((error: unknown) => error)) as Error
    const { message } = own
    const isOwn = (error: unknown): boolean => error === own && own.message === message
    const fail = (): never => {
      throw own
    }
    for (const task of [fail, () => Promise.reject<undefined>(own)]) {
      await assert.rejects(client.update('own', task), isOwn)
      await assert.rejects(client.updateMany(['own'], task), isOwn)
      await assert.rejects(client.lock('own', task), isOwn)
      await assert.rejects(client.runOnce('own', task, { rememberMs: DAY_MS }), isOwn)
      await assert.rejects(client.lead('own', task), isOwn)
    }
    await assert.rejects(client.deleteInBatches({ prefix: 'own' }, { onProgress: fail }), isOwn)
    const signal = AbortSignal.abort(new AbortedError('shutting down'))
    await assert.rejects(client.lock('own', { signal }), (error) => error === signal.reason)
  })
})
