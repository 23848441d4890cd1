import assert from 'node:assert/strict'
import { request as httpRequest } from 'node:http'
import { after, before, describe, it } from 'node:test'
import { clientMethods } from '../../src/console/clients/methods.ts'
import type { ClientsQuery } from '../../src/console/clients/types.ts'
import type { ConsoleCaller, ConsoleDeps } from '../../src/console/method.ts'
import { BalsaClient } from '../../src/index.ts'
import { type ClientInfo, clientsReport } from '../../src/wire/admin/clients.ts'
import { logInAsRootAndReader, PASSWORD } from '../support/console-users.ts'
import { callConsole } from '../support/console.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'

const QUERY: ClientsQuery = { filter: '', sort: 'costMicrosPerSecond', reverse: false, limit: 10 }

describe("the Clients page's list of 5,000 clients", () => {
  const all = Array.from({ length: 5000 }, (_, i) => {
    const names = {
      id: `n1-${i}`,
      node: 'n1',
      name: `Web-${i}`,
      address: '10.0.0.1:1',
      user: '',
      api: 'balsa',
    }
    return {
      ...names,
      costMicrosPerSecond: 5000 - i,
      requestsPerSecond: i === 7 ? 900 : 1,
      ageMs: 9000 - i,
    } as ClientInfo
  })
  const methods = clientMethods({
    clients: {
      report: ({ limit }) =>
        Promise.resolve({
          ...clientsReport.decode(new Uint8Array()),
          clients: all.slice(0, limit),
          totalClients: all.length,
        }),
      kill: () => Promise.resolve(false),
    },
    replica: {
      accessControl: { refusalOf: () => undefined } as unknown as ConsoleDeps['replica']['accessControl'],
    },
  })
  async function list(query: Partial<ClientsQuery>): Promise<unknown[]> {
    const { clients, matching } = await methods.clients({ ...QUERY, limit: 2, ...query }, {} as ConsoleCaller)
    return [matching, ...clients.map(({ id }) => id)]
  }

  it('sends only the first rows, in any order', async () => {
    assert.deepEqual(await list({}), [5000, 'n1-0', 'n1-1'])
    assert.deepEqual(await list({ sort: 'load' }), [5000, 'n1-7', 'n1-0'])
    assert.deepEqual(await list({ reverse: true }), [5000, 'n1-4999', 'n1-4998'])
    assert.deepEqual(await list({ sort: 'ageMs' }), [5000, 'n1-4999', 'n1-4998'])
  })

  it('finds an idle client by a part of its name, or by its whole id', async () => {
    assert.deepEqual(await list({ filter: ' wEB-499 10.0 ' }), [11, 'n1-499', 'n1-4990'])
    assert.deepEqual(await list({ filter: 'n1-499' }), [1, 'n1-499'])
  })

  it('rejects an invalid query', async () => {
    for (const query of [{ sort: 'constructor' }, { filter: 1 }, { limit: 0 }, { limit: 501 }])
      await assert.rejects(list(query as never), { code: 'INVALID_ARGUMENT' })
  })
})

describe("the console's methods for clients, locks and leases", () => {
  let node: LiveNode
  let client: BalsaClient
  const connect = (options: object) => new BalsaClient({ endpoints: [node.clientAddress], ...options })
  const clients = (filter: string, token?: string) =>
    callConsole(node.clientAddress, 'clients', { ...QUERY, filter }, token)
  const kill = (id: string, token?: string) => callConsole(node.clientAddress, 'killClient', { id }, token)
  const locks = (query: object, token?: string) => {
    const defaults = { prefix: '', afterLock: '', afterLease: '', expiringKeys: false }
    return callConsole(node.clientAddress, 'locks', { ...defaults, ...query }, token)
  }

  before(async () => {
    node = await startLiveNode()
    await allFeatures([node])
    client = connect({ name: 'setup' })
  })
  after(async () => {
    await client.close()
    await node.stop()
  })

  it('kills a client only for a browser on the same machine', async () => {
    await using victim = connect({ name: 'victim' })
    await victim.get('a')
    const { clients: found, mayKill } = await clients('victim')
    const { id } = found[0]!
    assert.equal(mayKill, true)

    const origin = `http://${node.clientAddress}`
    const refused: Record<string, string>[] = [
      {},
      { origin: 'http://other.test' },
      { origin, 'x-forwarded-for': '192.0.2.1' },
    ]
    for (const headers of refused) {
      const status = await new Promise((resolve, reject) => {
        httpRequest(
          `${origin}/console/api/killClient`,
          { method: 'POST', headers, agent: false },
          (response) => resolve(response.resume().statusCode),
        )
          .on('error', reject)
          .end(JSON.stringify({ id }))
      })
      assert.equal(status, 403)
    }
    assert.deepEqual(await kill(id), { killed: true })
    assert.deepEqual(await kill('n1-999999'), { killed: false })
  })

  it('lists locks and leases in pages', async () => {
    await Promise.all(Array.from({ length: 21 }, (_, i) => client.lock(`secret/${10 + i}`)))
    const first = await locks({})
    assert.deepEqual([first.locks.length, first.moreLocks, first.moreLeases], [20, true, true])
    assert.equal(first.locks[0]!.holder.owner?.pid, process.pid)
    const last = await locks({ afterLock: first.locks.at(-1)!.name, afterLease: first.leases.at(-1)!.id })
    assert.deepEqual([last.locks.map(({ name }) => name), last.leases.length], [['secret/30'], 1])
    for (const query of [{ afterLease: '-1' }, { prefix: 1 }])
      await assert.rejects(locks(query), { code: 'INVALID_ARGUMENT' })
  })

  it('shows users only their own clients and readable locks, and lets only root kill', async () => {
    await client.lock('open/job')
    const { root, reader } = await logInAsRootAndReader(client, node.clientAddress)
    await using own = connect({ name: 'app-own', login: { user: 'reader', password: PASSWORD } })
    await using other = connect({ name: 'app-other', login: { user: 'root', password: PASSWORD } })
    await Promise.all([own.get('open/a'), other.get('secret/a')])

    const shown = await clients('app-', reader)
    assert.deepEqual([...new Set(shown.clients.map(({ name }) => name))], ['app-own'])
    assert.deepEqual([shown.mayKill, shown.seesAll], [false, false])
    const held = await locks({}, reader)
    assert.deepEqual([held.locks.map(({ name }) => name), held.leases.length], [['open/job'], 1])
    assert.doesNotMatch(JSON.stringify([shown, held]), /secret/)
    await assert.rejects(clients(''), { code: 'UNAUTHENTICATED' })

    const { id } = (await clients('app-other', root)).clients[0]!
    await assert.rejects(kill(id, reader), { code: 'PERMISSION_DENIED' })
    assert.deepEqual(await kill(id, root), { killed: true })
  })
})
