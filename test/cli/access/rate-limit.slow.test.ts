import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../../src/client/client.ts'
import { unaryCall } from '../../../src/client/network/unary-call.ts'
import { issueTokenMethod } from '../../../src/wire/services.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { callConsole } from '../../support/console.ts'
import { until } from '../../support/until.ts'
import { balsa } from '../support/balsa.ts'
import { join } from 'node:path'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

async function rateLimit(node: LiveNode, ...args: string[]): Promise<string> {
  const { exitCode, text, errors } = await balsa('rate-limit', ...args, '--endpoints', node.clientAddress)
  assert.equal(exitCode, 0, errors)
  // A node notices the first limit at its next tick.
  if (args[0] === 'set')
    await until('the limit', async () => /^balsa_rate_limit_usage/m.test(await metricsOf(node)))
  return text
}

async function metricsOf(node: LiveNode): Promise<string> {
  return (await fetch(`http://${node.clientAddress}/metrics`)).text()
}

async function startNode(): Promise<LiveNode> {
  const node = await startLiveNode()
  await allFeatures([node])
  return node
}

function post(node: LiveNode, path: string, body: object): Promise<Response> {
  return fetch(`http://${node.clientAddress}/v3/${path}`, { method: 'POST', body: JSON.stringify(body) })
}

describe('balsa rate-limit', () => {
  it('makes the library slow down, without losing or reordering writes', async () => {
    await using node = await startNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 20_000 })
    await rateLimit(node, 'set', '127.0.0.1', '--requests', '200')
    const startedAt = performance.now()
    const results = await Promise.all(Array.from({ length: 300 }, (_, i) => client.put('k', `${i}`)))
    assert.ok(performance.now() - startedAt >= 500)
    const revisions = results.map(({ revision }) => revision - results[0]!.revision)
    assert.deepEqual(revisions, [...revisions.keys()])
  })

  it('shows in the status, and outlasts the timeout of a client that waits for it', async () => {
    await using node = await startNode()
    const options = { endpoints: [node.clientAddress], timeoutMs: 2500 }
    await using hasty = new BalsaClient(options)
    await using patient = new BalsaClient({ ...options, waitForRateLimit: true })
    await patient.put('large', 'x'.repeat(50_000))
    await rateLimit(node, 'set', '*', '--bytes', '10KiB')
    await patient.get('large')
    const waiting = patient.put('k', 'v')
    await assert.rejects(hasty.get('k'), { code: 'TIMEOUT' })
    await waiting
    const { text } = await balsa('status', '--wide', '--endpoints', node.clientAddress)
    assert.match(text, /127\.0\.0\.1 exceeds its rate limit\nSlow the client down/)
    assert.match(await metricsOf(node), /^balsa_condition{kind="rate limit"} 1$/m)
  })

  it('stores addresses as nodes see them, and rejects ports and masks', async () => {
    await using node = await startNode()
    assert.match(await rateLimit(node, 'set', '2001:DB8:0:0::1', '--requests', '1'), / for 2001:db8::1:/)
    assert.match(await rateLimit(node, 'set', '::ffff:192.0.2.1', '--requests', '1'), / for 192\.0\.2\.1:/)
    for (const subject of ['192.0.2.1:5040', '192.0.2.0/24', '[::1]:5040', '2001:db8::/32']) {
      const args = ['set', subject, '--requests', '1', '--endpoints', node.clientAddress]
      assert.match((await balsa('rate-limit', ...args)).errors, /without a port or mask/)
    }
  })

  it("exempts etcd's status and snapshots, as it does Balsa's status and backups", async () => {
    await using node = await startNode()
    await post(node, 'kv/put', { key: btoa('large'), value: btoa('x'.repeat(200_000)) })
    await rateLimit(node, 'set', '*', '--bytes', '1KiB')
    await (await post(node, 'kv/range', { key: btoa('large') })).text()
    assert.equal((await post(node, 'kv/range', { key: btoa('k') })).status, 429)
    for (const path of ['maintenance/status', 'maintenance/snapshot']) {
      const response = await post(node, path, {})
      assert.equal(response.status, 200, path)
      assert.doesNotMatch(await response.text(), /"error"/)
    }
    for (const command of [['status'], ['backup', join(temporaryDirectory(), 'backup')]])
      assert.equal((await balsa(...command, '--endpoints', node.clientAddress)).exitCode, 0)
  })

  it('refuses every API after a large response, except for renewals and lifting the limit', async () => {
    await using node = await startNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    await client.put('large', 'x'.repeat(200_000))
    const lease = await client.lease({ ttlMs: 2000 })
    await rateLimit(node, 'set', '*', '--bytes', '1KiB')
    assert.equal((await post(node, 'kv/range', { key: btoa('large') })).status, 200)

    const refused = await post(node, 'kv/put', { key: btoa('k'), value: btoa('v') })
    assert.equal(refused.status, 429)
    assert.deepEqual(await refused.json(), { code: 8, message: 'etcdserver: too many requests' })
    await assert.rejects(unaryCall(node.clientAddress, issueTokenMethod, { ttlSeconds: 0 }, 5000), {
      reason: 'RATE_LIMITED',
    })
    await assert.rejects(callConsole(node.clientAddress, 'raft', {}), { reason: 'RATE_LIMITED' })
    assert.deepEqual(await callConsole(node.clientAddress, 'killClient', { id: 'n1-0' }), { killed: false })
    await assert.rejects(client.put('k', 'v', { timeoutMs: 2500 }), {
      code: 'TIMEOUT',
      outcomeUnknown: false,
      message: /rate limit exceeded for 127\.0\.0\.1/,
    })
    assert.equal(lease.signal.aborted, false)
    assert.match(await (await post(node, 'lease/keepalive', { ID: `${lease.id}` })).text(), /"TTL":"2"/)
    assert.match(await metricsOf(node), /^balsa_rate_limit_exceeded_total\{mode="enforce"\} [1-9]/m)

    assert.match(await rateLimit(node, 'ls'), /\*.*unlimited.*KiB.*enforce/)
    await rateLimit(node, 'rm', '*')
    assert.equal(await client.get('k'), undefined)
    assert.equal(await rateLimit(node, 'ls'), 'No rate limits are set.\n')
  })
})
