import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { BalsaClient } from '../../../src/index.ts'
import { balsaIn, realWorld } from '../../cli/support/balsa.ts'
import { TestCluster } from '../../support/cluster.ts'
import { callConsole } from '../../support/console.ts'

const CLIENTS = 200
const LISTED_KEYS = 20_000
const CULPRITS = ['hammer', 'lister']

/** How long after the culprits start they must be named. */
const DEADLINE_MS = 5000

/** How long they run before the one look at the cluster. */
const LOOK_AFTER_MS = 2000

describe('a cluster with 200 clients', () => {
  it('names the one that lists a large prefix and the one that hammers a key', async () => {
    await using cluster = await TestCluster.start({ electionMs: 2000 })
    const endpoints = cluster.nodes.map(({ clientAddress }) => clientAddress)
    // Reading from any node spreads a client's load over three connections, which makes it harder to find.
    await using lister = new BalsaClient({ endpoints, name: 'lister', readFrom: 'any', timeoutMs: 30_000 })
    // It connects early, so that those requests do not outnumber the few pages that it gets on a busy machine.
    await lister.get('orders/0')
    const loader = cluster.client({ timeoutMs: 30_000 })
    for (let from = 0; from < LISTED_KEYS; from += 5000)
      await loader.putMany(
        Array.from({ length: 5000 }, (_, i) => [`orders/${from + i}`, 'x'.repeat(100)] as const),
      )
    // Otherwise these writes would make the loader the busiest client of the prefix.
    await cluster.until('the writes to leave the hot prefixes', async () => {
      const query = { filter: '', sort: 'load', reverse: false, limit: 1 } as const
      return (await callConsole(endpoints[0]!, 'clients', query)).hotPrefixes.length === 0
    })

    const clients: BalsaClient[] = []
    const loops: Promise<void>[] = []
    let isRunning = true
    await using _traffic = {
      async [Symbol.asyncDispose]() {
        isRunning = false
        await Promise.all(loops).finally(() => Promise.all(clients.map((client) => client.close())))
      },
    }
    const repeat = async (step: () => Promise<unknown>): Promise<void> => {
      while (isRunning) await step()
    }
    const start = async (name: string, step: (client: BalsaClient) => Promise<unknown>): Promise<void> => {
      const client = new BalsaClient({ endpoints, name, readFrom: 'leader', timeoutMs: 30_000 })
      clients.push(client)
      await client.connect()
      loops.push(repeat(() => step(client)))
    }
    const starts: Promise<void>[] = []
    for (let i = 0; i < CLIENTS - CULPRITS.length; i++) {
      starts.push(
        start(`web-${i}`, async (client) => {
          await (i % 4 === 0 ? client.put(`sessions/${i}`, 'x') : client.get(`orders/${i}`))
          await sleep(900 + i)
        }),
      )
    }
    await Promise.all(starts)
    const startedAt = performance.now()
    loops.push(repeat(() => lister.scan({ prefix: 'orders/' }).toArray()))
    await start('hammer', (client) =>
      Promise.all(Array.from({ length: 100 }, () => client.get('flags/beta'))),
    )

    await sleep(startedAt + LOOK_AFTER_MS - performance.now())
    const terminal = realWorld({ env: { NO_COLOR: '1' } })
    Object.assign(terminal.stdout, { isTTY: true, columns: 80 })
    const query = { filter: '', reverse: false, limit: 20 }
    const [{ exitCode, text, errors }, byCost, byRate] = await Promise.all([
      balsaIn(terminal, 'clients', '--endpoints', endpoints[0]!),
      callConsole(endpoints[1]!, 'clients', { ...query, sort: 'costMicrosPerSecond' }),
      callConsole(endpoints[2]!, 'clients', { ...query, sort: 'requestsPerSecond' }),
    ])
    const elapsedMs = performance.now() - startedAt

    assert.equal(exitCode, 0, errors)
    assert.ok(Number(/^Top 20 of (\d+) clients/.exec(text)?.[1]) >= CLIENTS, text)
    // The three queries above are clients too, and on a busy machine they can cost as much as a culprit.
    const [firstRows = ''] = text.split(/^\S+ +web-/m)
    assert.match(firstRows, / hammer .* reads flags\/beta$/m, text)
    // Only the first page counts as a list, and one of the lister's connections gets it.
    assert.match(firstRows, / lister .* (?:lists|reads) orders\/$/m, text)

    const costliest = byCost.clients.find(({ name }) => name.startsWith('web-') || CULPRITS.includes(name))!
    assert.ok(CULPRITS.includes(costliest.name), costliest.name)
    assert.equal(byRate.clients[0]!.name, 'hammer')
    // The page shows these whichever way the clients are sorted.
    assert.equal(byCost.hotKeys[0]!.clients[0]!.name, 'hammer')
    const behindPrefixes = byCost.hotPrefixes.slice(0, 2).map(({ clients }) => clients[0]!.name)
    assert.deepEqual(behindPrefixes.sort(), CULPRITS)
    assert.ok(elapsedMs < DEADLINE_MS, `took ${elapsedMs} ms`)
  })
})
