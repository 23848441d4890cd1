import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { BalsaClient } from '../../src/index.ts'
import { DATA, firstKeys, keyOf, scaled } from './data.ts'
import { DiscardingConnection, ETCD } from './etcd-api.ts'
import type { Scenario, Target } from './scenario.ts'

const TIMEOUT_MS = 40_000

/** Writes that are small, but expensive to apply or to keep. */
export const HEAVY_WRITES: readonly Scenario[] = Object.freeze([
  {
    name: 'quota-transactions',
    title: 'Very large transactions under a quota',
    needsLibrary: true,
    run: withClient(transactUnderQuota),
  },
  {
    name: 'old-revisions',
    title: 'A transaction that reads many old values',
    run: readOldRevisions,
  },
  {
    name: 'kept-responses',
    title: 'Many clients contend for a value of 1 MiB',
    needsLibrary: true,
    run: failComparisons,
  },
  {
    name: 'growing-keys',
    title: 'Thousands of very long keys',
    needsLibrary: true,
    isLastOnCluster: true,
    run: withClient(churnKeys),
  },
  {
    name: 'concurrent-deletes',
    title: '150 concurrent deletes of 2,000 keys',
    data: 'jobs',
    isLastOnCluster: true,
    run: deleteConcurrently,
  },
  {
    name: 'batched-delete',
    title: 'Delete of a million keys in batches',
    data: 'million',
    isLastOnCluster: true,
    needsLibrary: true,
    run: withClient(
      async (client) => `${(await client.deleteInBatches({ prefix: 'million/' })).deleted} deleted`,
    ),
  },
  {
    name: 'atomic-delete',
    title: 'Atomic delete of a million keys, then a compaction',
    data: 'million',
    isLastOnCluster: true,
    holdsLog: true,
    run: deleteAndCompact,
  },
])

async function connect(address: string): Promise<BalsaClient> {
  const { BalsaClient } = await import('../../src/index.ts')
  return new BalsaClient({ endpoints: [address], timeoutMs: TIMEOUT_MS })
}

function withClient(run: (client: BalsaClient, target: Target) => Promise<string>): Scenario['run'] {
  return async (target) => run(await connect(target.address), target)
}

async function transactUnderQuota(client: BalsaClient, { address, scale }: Target): Promise<string> {
  const items = Array.from({ length: scaled(4000, Math.min(1, scale)) }, (_, i) => i)
  const nested = {
    if: items.map(() => ({ prefix: 'limited/jobs/', exists: false })),
    then: [{ put: 'limited/done', value: 'yes' }],
  }
  const { setLimit } = await import('../../src/client/admin/operator-call.ts')
  const quota = { prefix: Buffer.from('limited/'), maxBytes: 0, maxKeys: 100_000, mode: 'enforce' } as const
  const options = { endpoints: [address], timeoutMs: TIMEOUT_MS }
  await setLimit({ action: 'setQuota', quota }, options)
  for (let round = 0; round < 10; round++) {
    await client.transaction({
      then: [...items.map((i) => ({ delete: `limited/jobs/${i}` })), { transaction: nested }],
    })
    await sleep(400)
  }
  await setLimit({ action: 'removeQuota', quota }, options)
  return '10 ok'
}

async function readOldRevisions({ address, scale }: Target): Promise<string> {
  const connection = new DiscardingConnection(address)
  const keys = firstKeys('old', scaled(50, Math.min(1, scale)))
  for (let i = 0; i < scaled(50, Math.min(1, scale)); i++) {
    await connection.call(ETCD.kv.Put!, { key: keyOf('old', i), value: randomBytes(2 ** 20) })
    await sleep(40)
  }
  const revision = await connection.revision()
  await connection.call(ETCD.kv.DeleteRange!, keys)
  const ranges = {
    requestTxn: { success: Array(80).fill({ requestRange: { ...keys, revision, keysOnly: true } }) },
  }
  const put = { requestPut: { key: keyOf('done', 0) } }
  return (await connection.call(ETCD.kv.Txn!, { success: [put, ranges, ranges] })).status
}

/** The clients stay connected and silent, so none acknowledges its response. */
async function failComparisons({ address, scale }: Target): Promise<string> {
  await (await connect(address)).put('contended', randomBytes(2 ** 20))
  const count = scaled(240, Math.min(1, scale))
  for (let i = 0; i < count; i++) await (await connect(address)).cas('contended', { absent: true }, 'mine')
  return `${count} ok`
}

async function churnKeys(client: BalsaClient, { scale }: Target): Promise<string> {
  const batches = scaled(180, Math.min(1, scale))
  let refused = 0
  for (let round = 0; round < 11; round++) {
    for (let batch = 0; batch < batches; batch++) {
      const keys = Array.from({ length: 50 }, (_, i) =>
        `set/${round}/${batch}/${i}/`.padEnd(2000 + 8 * round, 'x'),
      )
      await client.putMany(keys.map((key) => [key, ''])).catch(() => refused++)
    }
    await client.compact((await client.deleteInBatches({ prefix: 'set/' }, { batchSize: 500 })).revision)
  }
  return `${refused} of ${11 * batches} writes refused`
}

async function deleteConcurrently({ address, scale }: Target): Promise<string> {
  const connection = new DiscardingConnection(address)
  const calls = Array.from({ length: Math.ceil(scaled(DATA.jobs.keys, scale) / 2000) }, (_, i) =>
    connection.call(ETCD.kv.DeleteRange!, {
      key: keyOf('jobs', 2000 * i),
      rangeEnd: keyOf('jobs', 2000 * (i + 1)),
    }),
  )
  const results = await Promise.all(calls)
  return `${results.filter(({ status }) => status === 'ok').length} of ${results.length} ok`
}

async function deleteAndCompact({ address, scale }: Target): Promise<string> {
  const connection = new DiscardingConnection(address)
  const { status } = await connection.call(
    ETCD.kv.DeleteRange!,
    firstKeys('million', scaled(DATA.million.keys, scale)),
  )
  const compaction = await connection.call(ETCD.kv.Compact!, { revision: await connection.revision() })
  return `${status}; compaction: ${compaction.status}`
}
