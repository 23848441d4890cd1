import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BalsaClient, KeyvBalsa, LockLostError } from '../../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

const connect = ({ clientAddress }: LiveNode, options = {}) =>
  new BalsaClient({ endpoints: [clientAddress], timeoutMs: 60_000, ...options })

describe('a client', () => {
  it('needs write permission for touch and lead', async () => {
    await using own = await startLiveNode()
    await allFeatures([own])
    await using root = connect(own)
    await root.putMany({ r: '', w: '' }, { ttlMs: 60_000 })
    for (const change of [
      { action: 'addUser', user: 'root', password: 'secret' },
      { action: 'grantRole', user: 'root', role: 'root' },
      { action: 'addUser', user: 'web', password: 'secret' },
      { action: 'addRole', role: 'web' },
      { action: 'grantRole', user: 'web', role: 'web' },
      { action: 'grantPermission', role: 'web', range: { key: 'r' }, read: true },
      { action: 'grantPermission', role: 'web', range: { key: 'w' }, read: true, write: true },
    ] as const)
      await root.changeAccessControl(change)
    assert.deepEqual(await root.accessControl(), await root.accessControl())
    await root.changeAccessControl({ action: 'enable' })
    await using web = connect(own, { login: { user: 'web', password: 'secret' } })
    assert.ok(await web.touch('w'))
    await assert.rejects(web.touch('r'), { code: 'PERMISSION_DENIED' })
    await assert.rejects(
      web.lead('e', () => {}),
      { code: 'PERMISSION_DENIED' },
    )
    assert.ok(await web.putMany())
  })

  it('rides out an outage: lead campaigns again, and Keyv fails fast', async () => {
    const data = temporaryDirectory()
    const first = await startLiveNode({ data })
    let retries = 0
    const ignore = () => {}
    const warn = (_: object, message: string) => void (message === 'campaigning again' && retries++)
    const logger = { debug: ignore, info: ignore, error: ignore, warn }
    await using candidate = connect(first, { timeoutMs: 100, logger })
    await using patient = connect(first)
    const store = new KeyvBalsa(patient)
    await store.set('k', 'v')
    const signals: AbortSignal[] = []
    const loop = candidate.lead('boss', ({ signal }) => signals.push(signal), { ttlMs: 300 })
    await until('a term', () => signals.length > 0)

    await first.stop()
    const refused = { code: 'UNAVAILABLE', message: /all endpoints refuse connections/ }
    await assert.rejects(store.get('k'), refused)
    await assert.rejects(store.setMany([{ key: 'k', value: 'w' }]), refused)
    await assert.rejects(store.iterator().next(), refused)
    const ordinary = patient.get('keyv/k')
    retries = 0
    await until('a failed campaign', () => retries > 1)
    assert.ok(signals.every(({ aborted }) => aborted))

    await using restarted = await startLiveNode({ data, listen: first.clientAddress })
    assert.equal(restarted.clientAddress, first.clientAddress)
    assert.equal((await ordinary)?.text(), 'v')
    assert.equal(await store.get('k'), 'v')
    await until('another term', () => signals.some(({ aborted }) => !aborted))
    await candidate.close()
    await loop
  })

  it('rejects the result of a task if it cannot confirm the lock', async () => {
    const node = await startLiveNode()
    await using client = connect(node)
    await assert.rejects(
      client.lock('job', () => node.stop().then(() => void setTimeout(() => void client.close(), 50))),
      LockLostError,
    )
  })
})
