import assert from 'node:assert/strict'
import { describe, it, type TestContext } from 'node:test'
import { DamagedDataError } from '../../src/common/errors.ts'
import { BalsaClient } from '../../src/index.ts'
import { KvStateMachine } from '../../src/kv/state-machine.ts'
import { callUnary } from '../cluster/support/unary.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { Store } from '../../src/replica/store.ts'

const KEY = { key: Buffer.from('color') }

/** Starts a node with one key, and then makes a method of its state machine throw once. */
async function nodeWithFault(t: TestContext, method: 'applyPart' | 'get', error: Error) {
  const log: string[] = []
  const node = await startLiveNode({ logLevel: 'error' }, { write: (line) => void log.push(line) })
  t.after(() => node.stop())
  const client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 20_000 })
  await client.put('color', 'green')
  await client.close()
  t.mock.method(KvStateMachine.prototype, method, () => assert.fail(error), { times: 1 })
  return { node, log }
}

describe('an error in a handler', () => {
  it('counts as a failed request with an unknown outcome', async (t) => {
    await using node = await startLiveNode()
    t.mock.method(Store.prototype, 'write', () => assert.fail('a bug'), { times: 1 })
    const failure = await callUnary(node.clientAddress, 'Put', KEY)
    assert.equal('detail' in failure && failure.detail?.notExecuted, false)
    const metrics = await fetch(`http://${node.clientAddress}/metrics`)
    assert.match(
      await metrics.text(),
      /^balsa_requests_failed_total\{code="UNAVAILABLE",outcome="unknown"\} 1$/m,
    )
  })
})

describe('an error in the state machine', () => {
  it('fails only a read, and is logged and counted but not shown to the client', async (t) => {
    const { node, log } = await nodeWithFault(t, 'get', new TypeError('a private detail'))
    const failure = await callUnary(node.clientAddress, 'Get', KEY)
    assert.equal('detail' in failure && failure.detail?.message, "internal error: see the node's log")
    assert.ok('response' in (await callUnary(node.clientAddress, 'Get', KEY)))
    assert.match(log.join(''), /TypeError: a private detail.*internal error/)
    const metrics = await fetch(`http://${node.clientAddress}/metrics`)
    assert.match(await metrics.text(), /^balsa_internal_errors_total 1$/m)
  })

  it('stops the node if a read finds damage', async (t) => {
    const { node } = await nodeWithFault(t, 'get', new DamagedDataError('a row is damaged'))
    await callUnary(node.clientAddress, 'Get', KEY)
    assert.equal((await node.stopped)?.exitCode, 4)
  })

  it('stops the node if an entry cannot be applied', async (t) => {
    const { node } = await nodeWithFault(t, 'applyPart', new TypeError('a bug'))
    await callUnary(node.clientAddress, 'Put', KEY)
    assert.equal((await node.stopped)?.exitCode, 70)
  })
})
