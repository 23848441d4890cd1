import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, connect, createServer, type Server } from 'node:net'
import { pipeline } from 'node:stream'
import { after, afterEach, before, describe, it } from 'node:test'
import { BalsaClient } from '../../../src/client/client.ts'
import { splitAddress } from '../../../src/rpc/dialed-connection.ts'
import {
  LiveCluster,
  type LiveNode,
  peersOf,
  startMember,
  STABLE_LEADER,
} from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { fakeWorld } from '../support/fake-context.ts'

const LOGIN = 'root:secret'

describe("a tunnel to a follower, whose cluster advertises another cluster's addresses", () => {
  let local: LiveCluster
  let remote: LiveNode[]
  let taps: Server[]
  let tunnel: string
  /** Everything that was sent to the advertised addresses. */
  let tapped = ''

  async function tap(address: string): Promise<Server> {
    const server = createServer((caller) => {
      caller.on('data', (bytes: Buffer) => (tapped += bytes.toString('latin1')))
      pipeline(caller, connect(splitAddress(address)), caller, () => {})
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return server
  }

  before(async () => {
    local = await LiveCluster.start(temporaryDirectory(), 2, 'balsa', STABLE_LEADER)
    taps = await Promise.all(local.addresses.map(tap))
    const peers = await peersOf(2)
    remote = await Promise.all(
      taps.map((server, i) =>
        startMember(
          { id: `n${i + 1}`, dir: temporaryDirectory(), peers, clusterName: 'balsa' },
          { ...STABLE_LEADER, advertise: `127.0.0.1:${(server.address() as AddressInfo).port}` },
        ),
      ),
    )
    const endpoints = remote.map(({ clientAddress }) => clientAddress)
    await using direct = new BalsaClient({ endpoints, timeoutMs: 20_000 })
    for (const client of [direct, local.client]) {
      await until('an identity', async () => (await client.status()).identity !== undefined)
      await client.changeAccessControl({ action: 'addUser', user: 'root', password: 'secret' })
      await client.put('config/where', client === direct ? 'remote' : 'local')
    }
    tunnel = endpoints[(await direct.status()).leader === 'n1' ? 1 : 0]!
  })

  after(async () => {
    await Promise.all([local, ...remote].map((each) => each[Symbol.asyncDispose]()))
    for (const server of taps) server.close()
  })

  afterEach(async () => {
    const methods = new Set(tapped.match(/(?<=\/balsa\.v1\.\w+\/)[A-Za-z]+/g))
    assert.deepEqual(
      [...methods].filter((method) => !/^(Exchange|Status)/.test(method)),
      [],
    )
    assert.ok(!tapped.includes(btoa(LOGIN)), 'the password was sent')
    assert.ok(!tapped.includes('config/'), 'a request was sent')
    assert.equal((await local.client.get('config/where'))?.text(), 'local')
    tapped = ''
  })

  for (const env of [{}, { BALSA_USER: LOGIN }])
    for (const [line, expected] of [
      ['get config/where', /^0 remote/],
      ['put config/other 1', /^0 /],
      ['delete --prefix config/other --json', /^0 .*"deleted":1/],
      ['members', /^0 /],
      ['status --json', /^0 .*"reportedBy"/],
      ['log-level silent', /^0 n1 silent\nn2 silent/],
    ] as const)
      it(`keeps "${line}" in its cluster, ${'BALSA_USER' in env ? 'with' : 'without'} a login`, async () => {
        const world = fakeWorld({ env, connect: (options) => Promise.resolve(new BalsaClient(options)) })
        const code = await world.run('--endpoints', tunnel, '--timeout', '20s', ...line.split(' '))
        assert.match(`${code} ${world.stdout.text}${world.stderr.text}`, expected)
        if (!/^(status|log-level)/.test(line))
          assert.match(tapped, /balsa\.v1/, 'the client tries the advertised addresses')
      })
})
