import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { PassThrough } from 'node:stream'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../../src/client/client.ts'
import type { ClientInfo } from '../../../src/wire/admin/clients.ts'
import { startLiveNode } from '../../support/live-cluster.ts'
import { until } from '../../support/until.ts'
import { balsa, realWorld } from '../support/balsa.ts'

async function listClients(endpoints: string): Promise<ClientInfo[]> {
  const { text } = await balsa('clients', '--json', '--endpoints', endpoints, '--timeout', '30s')
  return (JSON.parse(text) as { clients: ClientInfo[] }).clients
}

describe('balsa clients', () => {
  it("shows a client's name on each of its connections, and kills one by its id", async () => {
    await using node = await startLiveNode()
    const at = ['--endpoints', node.clientAddress]
    const name = 'Zoë 100% 日本 🦆'
    await using client = new BalsaClient({ endpoints: [node.clientAddress], name })
    await client.mirror({ prefix: 'a' })
    await client.put('a', '1')
    const clients = await listClients(node.clientAddress)
    const named = clients.filter((each) => each.name === name && !each.closed)
    assert.deepEqual(named.map(({ watches }) => watches).sort(), [0, 1])
    assert.ok(clients.some((each) => each.name === 'balsa clients'))
    const { id } = named[0]!
    assert.equal((await balsa('clients', 'kill', id, ...at)).exitCode, 0)
    await until('the connection to close', async () =>
      (await listClients(node.clientAddress)).every((each) => each.id !== id),
    )
    const again = await balsa('clients', 'kill', id, ...at)
    assert.equal(again.exitCode, 1)
    assert.match(again.errors, /is not connected/)
  })

  it('does not wait for an endpoint that accepts connections but never responds', async (t) => {
    await using node = await startLiveNode()
    const sockets: Socket[] = []
    const silent = createServer((socket) => sockets.push(socket)).listen(0, '127.0.0.1')
    t.after(() => {
      silent.close()
      for (const socket of sockets) socket.destroy()
    })
    await once(silent, 'listening')
    const startedAt = performance.now()
    await listClients(`127.0.0.1:${(silent.address() as AddressInfo).port},${node.clientAddress}`)
    assert.ok(performance.now() - startedAt < 30_000)
  })

  it('lists slow requests with their client and key', async () => {
    await using node = await startLiveNode({ slowMs: '1' })
    await using client = new BalsaClient({ endpoints: [node.clientAddress], name: 'loader' })
    await until('a slow request', async () => {
      await client.putMany(Array.from({ length: 5000 }, (_, i) => [`bulk/${i}`, 'x'] as const))
      const { text } = await balsa('clients', 'slow', '--limit', '5', '--endpoints', node.clientAddress)
      return /PutMany +bulk\/0 +loader /.test(text)
    })
  })
})

describe('balsa top', () => {
  it('switches between clients, keys, prefixes and nodes, which --by selects without a terminal', async () => {
    await using node = await startLiveNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress], name: 'hammer' })
    let isRunning = true
    const hammer = async () => {
      while (isRunning) await client.get('flags/beta')
    }
    const hammering = hammer()
    const stdin = Object.assign(new PassThrough(), { isTTY: true })
    const world = realWorld({ stdin })
    world.stdout.isTTY = true
    const exitCode = world.run('top', '--by', 'client', '--endpoints', node.clientAddress)
    await world.stdout.waitFor(/hammer .* reads flags\/beta/)
    const views = { k: /\[Kflags\/beta .* hammer/, p: /\[Kflags\/ .* hammer/, n: /n1 +leader/ }
    for (const [key, expected] of Object.entries(views)) {
      assert.doesNotMatch(world.stdout.text, expected)
      stdin.write(key)
      await world.stdout.waitFor(expected)
    }
    stdin.write('q')
    assert.equal(await exitCode, 0)
    const { text } = await balsa('top', '--by', 'key', '--once', '--json', '--endpoints', node.clientAddress)
    isRunning = false
    await hammering
    assert.match(text, /^\{"hotKeys":\[\{"key":"flags\/beta"/)
  })
})
