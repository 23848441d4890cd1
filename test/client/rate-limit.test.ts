import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { error, type FakeNode, Outcome, warmCluster } from './support.ts'

const limited = (retryAfterMs: number) =>
  error('RESOURCE_EXHAUSTED', { reason: 'RATE_LIMITED', notExecuted: true, retryAfterMs })

/** Makes the node serve one request every `intervalMs`, with bursts of up to a second. */
function limit(node: FakeNode, intervalMs: number): void {
  let paidUntil = node.clock.now()
  node.handler = (request) => {
    const now = node.clock.now()
    paidUntil = Math.max(paidUntil, now - 1000)
    if (paidUntil + intervalMs > now) return limited(intervalMs)
    paidUntil += intervalMs
    return node.serve(request)
  }
}

describe('a rate-limited client', () => {
  it('waits as long as the node suggests, and stays with that node', async () => {
    const { cluster, clock, client, n1 } = await warmCluster()
    n1.handler = () => limited(800)
    const put = new Outcome(client.put('k', 'v'))
    await clock.advance(10)
    n1.handler = (request) => n1.serve(request)
    await clock.advance(780)
    assert.equal(n1.requests.length, 1)
    await clock.advance(40)
    assert.ok(put.value)
    assert.equal(n1.commands[0]!.sequence, n1.commands[1]!.sequence)
    assert.deepEqual(cluster.dials, [])
  })

  it('uses its whole rate for reads and writes alike, with few refusals', async () => {
    const { clock, client, n1 } = await warmCluster(60_000)
    limit(n1, 2)
    const calls = Array.from(
      { length: 1000 },
      (_, i) => new Outcome<unknown>(i % 2 ? client.get('k') : client.put('k', 'v')),
    )
    await clock.advance(1200)
    assert.ok(calls.slice(0, 400).every(({ settled }) => settled))
    await clock.advance(1200)
    assert.ok(calls.every(({ settled, error }) => settled && error === undefined))
    assert.ok(n1.requests.length < 2300, `${n1.requests.length} requests`)
  })

  it('waits on request, even if each pause is longer than its timeout', async () => {
    const { clock, cluster, n1 } = await warmCluster()
    n1.handler = () => limited(1000)
    const get = new Outcome(cluster.client({ timeoutMs: 500, waitForRateLimit: true }).get('warm'))
    await clock.advance(5000)
    n1.handler = (request) => n1.serve(request)
    await clock.advance(1500)
    assert.ok(get.value)
  })

  it('times out with the reason, even if the call was never sent', async () => {
    const { clock, client, n1 } = await warmCluster(500)
    n1.handler = () => limited(1000)
    const first = new Outcome(client.put('k', 'v'))
    await clock.advance(10)
    const second = new Outcome(client.put('k', 'w'))
    await clock.advance(600)
    for (const { error } of [first, second]) {
      const { code, outcomeUnknown, cause } = error as Error & { code: string; outcomeUnknown: boolean }
      assert.deepEqual(
        [code, outcomeUnknown, (cause as { reason: string }).reason],
        ['TIMEOUT', false, 'RATE_LIMITED'],
      )
    }
  })
})
