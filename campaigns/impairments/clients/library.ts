// The library, with its default settings. The clients of each balancer have their own keys.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import { setInterval } from 'node:timers/promises'
import { BalsaClient, type ClientOptions } from '../../../src/index.ts'
import { until } from '../../../test/support/until.ts'
import type { Via } from '../entrances.ts'
import type { Probes } from '../probes.ts'
import { LONG_LEASE, type Scene } from '../scene.ts'
import { DAY_MS } from '../../../src/common/units.ts'

const MIRROR_POLL_MS = 100

type Task = (held: { readonly signal: AbortSignal }) => unknown

/** The calls that wait for their turn, and then hold it. */
const TURNS: Readonly<Record<string, (client: BalsaClient, name: string, task: Task) => Promise<unknown>>> = {
  lock: (client, name, task) => client.lock(name, task),
  semaphore: (client, name, task) => client.lock(name, task, { permits: 2 }),
  runOnce: (client, name, task) => client.runOnce(name, task, { rememberMs: DAY_MS }),
  elect: (client, name, task) => client.elect(name).then(task),
  lead: (client, name, task) => client.lead(name, task),
}

/** No call may fail, whether its client is busy, was idle or is new. */
export async function startCalls(scene: Scene, via: Via, probes: Probes): Promise<void> {
  const client = connect(scene, via)
  let sum = 0
  await probes.repeat('increment', async () => {
    const expected = sum + 1
    sum = await client.increment(`${via}/calls/sum`)
    assert.equal(sum, expected)
  })
  await probes.repeat('update', () => client.update(`${via}/calls/updated`, () => `${Date.now()}`))
  await probes.repeat('scan', () => drain(client.scan({ prefix: `${via}/calls/` }, { pageSize: 1 })))
  for (const readFrom of ['leader', 'any', 'nearest'] as const) {
    const reader = connect(scene, via, { readFrom })
    await probes.repeat(`get from ${readFrom}`, async () => {
      const acknowledged = sum
      assert.ok(Number((await reader.get(`${via}/calls/sum`))?.text()) >= acknowledged, 'the read is stale')
    })
  }
  const { revision } = await client.put(`${via}/calls/changed`, 'value')
  const calls: Record<string, (client: BalsaClient) => Promise<unknown>> = {
    connect: (client) => client.connect(),
    put: (client) => client.put(`${via}/calls/put`, 'value'),
    changes: (client) =>
      drain(client.changes({ prefix: `${via}/calls/changed` }, { fromRevision: revision })),
    deleteInBatches: (client) => client.deleteInBatches({ prefix: `${via}/calls/put` }),
    members: (client) => client.members(),
  }
  const idle = connect(scene, via)
  await idle.put(`${via}/calls/put`, 'value')
  for (const [name, call] of Object.entries(calls)) {
    probes.once('impaired', `${name} of an idle client`, () => call(idle))
    probes.stagger(() => probes.add(`${name} of a new client`).time(() => withNewClient(scene, via, call)))
  }
}

export async function startWatches(scene: Scene, via: Via, probes: Probes): Promise<void> {
  const client = connect(scene, via)
  const watch = client.watch({ prefix: 'tick' })
  let version: number | undefined
  probes.follow('watch', watch, ({ entry }) => {
    if (version !== undefined) assert.equal(entry?.version, version + 1, 'a change is missing or repeated')
    version = entry?.version
    return entry?.text()
  })
  const mirror = await client.mirror({ prefix: 'tick' })
  probes.follow('mirror', setInterval(MIRROR_POLL_MS), () => mirror.get('tick')?.text())
  await until('the first change', () => version)

  const leadership = await scene.control.elect(`${via}/watched`, LONG_LEASE)
  const leaders = client.watchLeader(`${via}/watched`)[Symbol.asyncIterator]()
  await leaders.next()
  const vacancy = leaders.next()
  probes.once('impaired', 'watchLeader', () => Promise.all([leadership.resign(), vacancy]))
  probes.once('impaired', 'watch of a new client', () =>
    withNewClient(scene, via, (client) => client.watch({ prefix: 'tick' })[Symbol.asyncIterator]().next()),
  )
  probes.once('impaired', 'mirror of a new client', () =>
    withNewClient(scene, via, async (client) => {
      const mirror = await client.mirror({ prefix: 'tick' })
      const first = mirror.get('tick')?.text()
      await until('a change', () => mirror.get('tick')?.text() !== first)
    }),
  )
  probes.once('late', 'connected', () => assert.ok(watch.connected && mirror.connected, 'not connected'))
}

/** Each kind of turn has a holder that must keep it, and a waiter that must get it once the node is impaired. */
export async function startWaiters(scene: Scene, via: Via, probes: Probes): Promise<void> {
  const client = connect(scene, via)
  const hold = (kind: string, name: string): Promise<void> =>
    new Promise((resolve) => {
      const probe = probes.add(`keeping ${name}`)
      TURNS[kind]!(client, name, async ({ signal }) => {
        resolve()
        await once(signal, 'abort')
        probe.fail(signal.reason)
      }).catch((error) => probe.fail(error))
    })

  for (const kind of Object.keys(TURNS)) {
    await hold(kind, `${via}/held/${kind}`)
    const name = `${via}/awaited/${kind}`
    const permits = kind === 'semaphore' ? 2 : 1
    if (permits > 1) await scene.control.lock(name, { ...LONG_LEASE, permits })
    const blocker = await scene.control.lock(name, { ...LONG_LEASE, permits })
    const acquired = hold(kind, name)
    await scene.queued(name, permits + 1)
    probes.once('impaired', kind, () => Promise.all([blocker.release(), acquired]))
  }
  const lease = await client.lease({ ttlMs: 10_000 })
  probes.once('late', 'keeping a lease', () => lease.signal.throwIfAborted())
}

function connect(scene: Scene, via: Via, options: Pick<ClientOptions, 'readFrom'> = {}): BalsaClient {
  return new BalsaClient({ endpoints: scene.endpoints(via), ...options })
}

async function withNewClient(
  scene: Scene,
  via: Via,
  use: (client: BalsaClient) => Promise<unknown>,
): Promise<void> {
  await using client = connect(scene, via)
  await use(client)
}

async function drain(items: AsyncIterable<unknown>): Promise<void> {
  const all = await Array.fromAsync(items)
  assert.ok(all.length > 0, 'the result is empty')
}
