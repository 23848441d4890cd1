import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { openBackup } from '../../src/client/admin/backup.ts'
import { MIB } from '../../src/common/units.ts'
import { BalsaClient } from '../../src/index.ts'
import { FlowWindow } from '../../src/rpc/flow-window.ts'
import { ServiceCall } from '../../src/rpc/grpc-js-handlers.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { until } from '../support/until.ts'

describe('a backup with a slow reader', () => {
  it('queues two chunks on a small node, and then continues', async (t) => {
    await using node = await startLiveNode({ memory: '256MiB' })
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    for (let i = 0; i < 64; i++) await client.put(`k${i}`, Buffer.alloc(MIB / 4))
    // A window that has grown could take the whole backup.
    t.mock.method(FlowWindow.prototype, 'recordDelivery', () => {})
    const { mock } = t.mock.method(ServiceCall.prototype, 'write')
    const backup = await openBackup([node.clientAddress])
    const call = mock.calls[0]!.this as ServiceCall
    await until('a full queue', () => mock.callCount() > 36 && call.writableLength >= 2)
    let bytes = 0
    for await (const chunk of backup.chunks) {
      await client.get('k0')
      assert.ok(call.writableLength <= 2, `${call.writableLength} chunks`)
      bytes += chunk.length
    }
    assert.ok(bytes > 16 * MIB)
  })
})
