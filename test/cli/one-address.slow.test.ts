// Runs every command through one address, while the addresses that the nodes advertise never respond.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { checkMajority } from '../../src/cli/majority-check.ts'
import { BalsaClient } from '../../src/client/client.ts'
import { allFeatures, type LiveNode, peersOf, startLiveNode, startMember } from '../support/live-cluster.ts'
import { reservePorts } from '../support/ports.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { balsa, balsaOk } from './support/balsa.ts'
import { prepareForCommands, runEveryCommand } from './support/every-command.ts'

describe('commands through one address', () => {
  const servers: Server[] = []
  const routes = { leader: '', follower: '', replica: '', balancer: '' }
  let nodes: LiveNode[]
  let unused: string

  async function listen(accept: (socket: Socket) => void): Promise<string> {
    const server = createServer((socket) => accept(socket.on('error', () => {}).unref()))
    servers.push(server)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return `127.0.0.1:${(server.address() as AddressInfo).port}`
  }

  async function run(endpoint: string, line: string): Promise<string> {
    const { exitCode, text, errors } = await balsa('--endpoints', endpoint, ...line.split(' '))
    return `${exitCode} ${text}${errors}`
  }

  async function majorityProblem(endpoint: string): Promise<string | undefined> {
    await using client = new BalsaClient({ endpoints: [endpoint] })
    return (await checkMajority(client, new AbortController().signal))?.message
  }

  before(async () => {
    const [dir, peers] = [temporaryDirectory(), await peersOf(3)]
    const [closed, peerListen] = (await reservePorts(2)).map((port) => `127.0.0.1:${port}`)
    unused = closed!
    // The long election timeouts keep n1 the leader.
    const settingsOf = async (id: string) => ({
      advertise: await listen((socket) => socket.resume()),
      electionMs: id === 'n1' ? '2000' : '20000',
    })
    const start = async (id: string) =>
      startMember({ id, dir: join(dir, id), peers, clusterName: 'balsa' }, await settingsOf(id))
    nodes = await Promise.all(['n1', 'n2', 'n3'].map(start))
    await allFeatures(nodes)
    routes.leader = nodes[0]!.clientAddress
    routes.follower = nodes[1]!.clientAddress
    await prepareForCommands(routes.leader)
    const replica = {
      id: 'n4',
      join: routes.leader,
      peerListen: peerListen!,
      joinAs: 'learner',
      minFreeBytes: '0',
    }
    nodes.push(await startLiveNode({ ...replica, ...(await settingsOf('n4')) }))
    await allFeatures(nodes)
    routes.replica = nodes[3]!.clientAddress
    let turn = 0
    routes.balancer = await listen((socket) => {
      const [host, port] = nodes[turn++ % nodes.length]!.clientAddress.split(':')
      const backend = connect(Number(port), host).on('error', () => socket.destroy())
      socket.on('close', () => backend.destroy())
      socket.pipe(backend).pipe(socket)
    })
  })
  after(async () => {
    for (const server of servers) server.close()
    await Promise.all(nodes.map((node) => node.stop()))
  })

  for (const name of ['leader', 'follower', 'replica', 'balancer'] as const)
    it(`all work through the ${name}`, async () => {
      const endpoints = routes[name]
      // `clients` must list this connection to n1.
      await using bystander = new BalsaClient({ endpoints: [routes.leader] })
      await bystander.get('first')
      assert.match(await run(endpoints, 'status'), /^0 .*4 of 4 nodes reachable/s)
      assert.match(await run(endpoints, 'log-level'), /^0 (n\d silent\n){4}$/)
      assert.equal(await majorityProblem(endpoints), undefined)
      const forbidden = /n\d: unreachable|still trying|may be missing|no response/
      assert.deepEqual(await runEveryCommand({ name, endpoints, unused, forbidden }), [])
    })

  it("change another node's log level only for root", async () => {
    for (const line of ['user add web long-password', 'auth enable'])
      await balsaOk('--endpoints', routes.leader, ...line.split(' '))
    const line = 'log-level fatal --node n3'
    assert.match(await run(routes.leader, line), /^[1-9]/)
    assert.match(await run(routes.leader, `${line} --user web:long-password`), /needs the root role/)
    assert.equal(await run(routes.leader, `${line} --user root:long-password`), '0 n3 fatal (was silent)\n')
    await balsaOk('--endpoints', routes.leader, 'auth', 'disable', '--user', 'root:long-password')
  })

  it('blame only the nodes that are down, and count only voters', async () => {
    await Promise.all(nodes.slice(2).map((node) => node.stop()))
    assert.equal(await majorityProblem(routes.follower), undefined)
    for (const endpoint of [routes.leader, routes.follower, routes.balancer])
      assert.match(
        await run(endpoint, 'status'),
        /^0 .*n3: unreachable: n\d has no connection.*2 of 4 nodes/s,
      )
    assert.match(await run(routes.follower, 'log-level'), /^3 n1 silent\nn2 silent\nn3 failed/)
    await nodes[1]!.stop()
    assert.match((await majorityProblem(routes.leader))!, /^1 of 3 voters reachable, 2 required/)
  })
})
