// Every guard that refuses requests, against every operation that takes many. None may start over forever.
import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import { listLimits } from '../../src/client/admin/operator-call.ts'
import { RateLimiter } from '../../src/requests/rate-limits/limiter.ts'
import { SpaceProbe } from '../../src/storage/disk-space.ts'
import { GIB } from '../../src/common/units.ts'
import { balsa } from '../cli/support/balsa.ts'
import { allFeatures, type LiveNode, type Settings, startLiveNode } from '../support/live-cluster.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { until } from '../support/until.ts'

/** Two pages. Under the byte limit, paying for the first takes longer than the default timeout. */
const PAIRS = Array.from({ length: 1010 }, (_, i) => [`a/${i}`, 'v'.repeat(100)] as const)
const RANGE = { prefix: 'a/' }

async function run({ clientAddress }: LiveNode, ...args: string[]): Promise<string> {
  const { exitCode, text, errors } = await balsa(...args, '--endpoints', clientAddress)
  assert.equal(exitCode, 0, errors)
  return text
}

function connect({ clientAddress }: LiveNode): BalsaClient {
  return new BalsaClient({ endpoints: [clientAddress] })
}

async function start(settings: Settings): Promise<LiveNode> {
  const node = await startLiveNode({ heartbeatMs: '100', electionMs: '1000', ...settings })
  await allFeatures([node])
  return node
}

async function filled(settings: Settings = {}): Promise<LiveNode> {
  const node = await start(settings)
  await using client = connect(node)
  await client.putMany(PAIRS)
  return node
}

async function limited(...flags: string[]): Promise<LiveNode> {
  const node = await filled()
  await run(node, 'rate-limit', 'set', '*', ...flags)
  await until('the limit', async () =>
    /^balsa_rate_limit_usage/m.test(await (await fetch(`http://${node.clientAddress}/metrics`)).text()),
  )
  return node
}

async function follow(standby: LiveNode, source: string): Promise<void> {
  await using client = connect(standby)
  await run(standby, 'follow', source, '--prefix', 'a/')
  await until('the copy', async () => {
    const { copying, error } = (await client.status()).nodes[0]!.follow ?? {}
    assert.equal(error ?? '', '')
    return copying === false
  })
  assert.equal((await client.scan(RANGE).toArray()).length, PAIRS.length)
}

/** Each starts a node that has `PAIRS`. */
const SLOWING: Record<string, () => Promise<LiveNode>> = {
  'a byte limit': () => limited('--bytes', '16KiB'),
  'a request limit': () => limited('--requests', '2'),
}

const REFUSING: Record<string, { error: RegExp; open: (t: TestContext) => Promise<LiveNode> }> = {
  'a full quota': {
    error: /quota/,
    async open() {
      const node = await filled()
      await run(node, 'quota', 'set', '--all', '--keys', '1')
      return node
    },
  },
  'a low disk': {
    error: /low on disk space/,
    async open(t) {
      const data = temporaryDirectory()
      await (await filled({ data })).stop()
      t.mock.method(SpaceProbe.prototype, 'space', async () => ({
        freeBytes: 10 * GIB,
        totalBytes: 100 * GIB,
      }))
      return start({ data, minFreeBytes: '20GiB' })
    },
  },
  'low memory': {
    error: /low on memory/,
    async open() {
      const data = temporaryDirectory()
      {
        await using node = await filled({ data })
        await using client = connect(node)
        for (let batch = 0; batch < 11; batch++)
          await client.putMany(PAIRS.map(([key]) => [`${batch}/${key}`.padEnd(1000), '']))
      }
      return start({ data, memory: '192MiB' })
    },
  },
  "a standby's read-only mode": {
    error: /read-only|standby/,
    async open() {
      await using source = await filled()
      const node = await start({ clusterName: 'middle' })
      await follow(node, source.clientAddress)
      return node
    },
  },
}

type Operation = (node: LiveNode) => Promise<unknown>

function printing(...args: string[]): Operation {
  return async (node) => assert.equal((await run(node, ...args)).trim().split('\n').length, PAIRS.length)
}

function following(scheme: string): Operation {
  return async (node) => {
    await using standby = await start({ clusterName: 'standby' })
    await follow(standby, scheme + node.clientAddress)
  }
}

const READS: Record<string, Operation> = {
  "a standby's copy": following(''),
  "a standby's copy through etcd's API": following('etcd://'),
  async 'a scan'(node) {
    await using client = connect(node)
    assert.equal((await client.scan(RANGE).toArray()).length, PAIRS.length)
  },
  async 'a mirror'(node) {
    await using client = connect(node)
    assert.equal((await client.mirror(RANGE)).size, PAIRS.length)
  },
  'get --prefix': printing('get', '--prefix', 'a/'),
  ls: printing('ls', 'a/'),
  du: (node) => run(node, 'du', 'a/'),
  export: (node) => run(node, 'export', 'a/', join(temporaryDirectory(), 'keys.jsonl')),
  backup: (node) => run(node, 'backup', join(temporaryDirectory(), 'backup')),
  async 'an archive'(node) {
    await using client = connect(node)
    await run(node, 'archive', 'start', temporaryDirectory())
    await until('the base', async () => Boolean((await client.status()).nodes[0]!.archive?.baseAtMs))
  },
}

const WRITES: Record<string, Operation> = {
  copy: (node) => run(node, 'copy', 'a/', 'b/'),
  async import(node) {
    const file = join(temporaryDirectory(), 'keys.json')
    await writeFile(file, JSON.stringify(Object.fromEntries(PAIRS)))
    await run(node, 'import', file, '--prefix', 'c/')
  },
}

/** The other guards may discard the history that it needs. */
async function catchUp(node: LiveNode): Promise<void> {
  await using client = connect(node)
  const [first] = await client.scan(RANGE, { limit: 1000 }).toArray()
  let count = 0
  for await (const { type } of client.watch(RANGE, { fromRevision: first!.modRevision }))
    if (type === 'put' && ++count === PAIRS.length) return
  assert.fail('the watch has ended')
}

for (const [guard, { error, open }] of Object.entries(REFUSING)) {
  it(`with ${guard}`, async (t) => {
    await using node = await open(t)
    for (const [name, write] of Object.entries(WRITES))
      await t.test(`${name} says why it fails`, () => assert.rejects(write(node), error))
    for (const [name, read] of Object.entries(READS))
      await t.test(`${name} finishes`, async () => void (await read(node)))
  })
}

// These mostly wait, so they run together, each with its own node. By now, no module is left to load and block them.
for (const [guard, open] of Object.entries(SLOWING)) {
  it(`under ${guard}`, { concurrency: true }, async (t) => {
    const operations = Object.entries<Operation>({ ...READS, ...WRITES, "a watch's catch-up": catchUp })
    const nodes: LiveNode[] = []
    t.after(() => Promise.all(nodes.map((node) => node.stop())))
    while (nodes.length < operations.length) nodes.push(await open())
    await Promise.all(
      operations.map(([name, operation], i) =>
        t.test(`${name} finishes`, async () => void (await operation(nodes[i]!))),
      ),
    )
  })
}

it('the quotas that a standby copies are listed under a request limit', async (t) => {
  await using node = await limited('--requests', '1')
  // As for a standby on another host.
  t.mock.method(RateLimiter.prototype, 'isOperator', () => false)
  const list = () => listLimits({ endpoints: [node.clientAddress], timeoutMs: 20_000 })
  const [first, second] = await Promise.all([list(), list()])
  assert.deepEqual(first, second)
})
