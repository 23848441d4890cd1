import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { describe, it } from 'node:test'
import { resetSocket } from '../../src/workarounds/reset-socket.ts'

async function socketPair(): Promise<{ near: Socket; far: Socket }> {
  const server = createServer()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const far = connect((server.address() as AddressInfo).port, '127.0.0.1').resume()
  const [accepted] = await Promise.all([once(server, 'connection'), once(far, 'connect')])
  server.close()
  return { near: accepted[0] as Socket, far }
}

describe('resetSocket', () => {
  it('resets an open connection', async () => {
    const { near, far } = await socketPair()
    resetSocket(near)
    await assert.rejects(once(far, 'close'), { code: 'ECONNRESET' })
  })

  it('closes a connection that is being shut down', async () => {
    const { near, far } = await socketPair()
    near.end()
    process.nextTick(resetSocket, near)
    assert.deepEqual(await Promise.all([once(near, 'close'), once(far, 'close')]), [[false], [false]])
  })
})
