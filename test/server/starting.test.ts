import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { describe, it } from 'node:test'
import { pino } from 'pino'
import { resolveConfig } from '../../src/config/config.ts'
import { startNode } from '../../src/server/node.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

describe('a node that cannot start', () => {
  it('releases its port and its data directory', async () => {
    const [port] = await reservePorts(1)
    const flags = {
      id: 'n1',
      data: temporaryDirectory(),
      listen: `127.0.0.1:${port}`,
      peerListen: '127.0.0.1:0',
    }
    const { config } = resolveConfig({ flags, env: {} })
    const options = { logger: pino({ level: 'silent' }), version: '1.2.3' }
    const taken = createServer().listen(0, '127.0.0.1')
    await once(taken, 'listening')
    const { port: peerPort } = taken.address() as AddressInfo
    const peerListen = `127.0.0.1:${peerPort}`
    await assert.rejects(startNode({ ...config, peerListen }, options), /--peer-listen/)
    // The core rejects these timings when the node is assembled.
    await assert.rejects(startNode({ ...config, heartbeatMs: 100, electionMs: 50 }, options))
    taken.close()
    const node = await startNode(config, options)
    assert.equal(node.clientAddress, flags.listen)
    await node.stop()
  })
})
