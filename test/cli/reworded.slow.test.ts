// Runs nodes, the library and the command line with reworded messages. All decisions must stay the same.
import assert from 'node:assert/strict'
import { registerHooks } from 'node:module'
import { describe, it } from 'node:test'
import { load } from '../support/reword-hook.ts'

registerHooks({ load })

const { balsa } = await import('./support/balsa.ts')
const { startLiveNode } = await import('../support/live-cluster.ts')
const { explain } = await import('../../src/cli/failure.ts')
const { unreachableError } = await import('../../src/requests/peer-channels.ts')
const { Channel } = await import('../../src/rpc/channel.ts')
const { toError } = await import('../../src/wire/errors/error-detail.ts')
await import('./access/access-advice.test.ts')

describe('with reworded messages', () => {
  it('a call that fails TLS until the command gives up has the same exit code and advice', async () => {
    await using node = await startLiveNode()
    const { errors, exitCode } = await balsa('--endpoints', `https://${node.clientAddress}`, 'get', 'k')
    assert.equal(exitCode, 3)
    assert.match(errors, /this_port_has_no.*\nRemove https:/)
  })

  it('a request for a method that the leader lacks is safe to retry, after an upgrade', async (t) => {
    await using node = await startLiveNode()
    const channel = new Channel(node.clientAddress, {})
    t.after(() => channel.close())
    const error = await new Promise((resolve, reject) => {
      channel.call('/balsa.v1.Cluster/Future', new Uint8Array(), Infinity, {
        succeeded: reject,
        failed: (failure) => resolve(toError(unreachableError(failure, 'n1'), { write: true })),
      })
    })
    const { advice, message, outcomeUnknown } = explain(error)
    assert.match(message, /older_release: Unknown_method/)
    assert.equal(outcomeUnknown, false)
    assert.match(advice, /^Upgrade all nodes/)
  })
})
