import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { systemClock } from '../../src/common/clock.ts'
import { resolveConfig } from '../../src/config/config.ts'
import { Requests } from '../../src/client/calls/requests.ts'
import { openSource } from '../../src/standby/open-source.ts'
import { BalsaClient } from '../../src/index.ts'
import { BalsaSource } from '../../src/standby/balsa-source.ts'
import { inBatches } from '../../src/standby/batches.ts'
import { EtcdConnection } from '../../src/standby/etcd-connection.ts'
import { EtcdSource } from '../../src/standby/etcd-source.ts'
import { BATCH_BYTES } from '../../src/standby/source.ts'
import { NO_BYTES } from '../../src/wire/encoding/protobuf.ts'
import { EMPTY_RECORD } from '../../src/wire/recovery/revision-record.ts'
import { startLiveNode } from '../support/live-cluster.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { until } from '../support/until.ts'
import { Watch } from '../../src/client/watches/watch.ts'

const value = Buffer.alloc(BATCH_BYTES)

describe("a standby's reading", () => {
  it('passes a full batch on without waiting', async () => {
    const changes = [{ key: Buffer.from('k'), value, createRevision: 2, version: 1, lease: 0n }]
    async function* records() {
      for (const revision of [2, 3, 4]) yield { ...EMPTY_RECORD, revision, changes }
    }
    const seen: number[] = []
    for await (const [first] of inBatches(records(), 1, () => 1, new ManualClock()))
      if (seen.push(first!.revision) === 3) break
    assert.deepEqual(seen, [2, 3, 4])
  })

  it('stops when its buffer is full, and then continues without a gap', async (t) => {
    await using node = await startLiveNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    const written: number[] = []
    while (written.length < 12) written.push((await client.put('k', value)).revision)
    // The buffer may be full only briefly, because one batch is read ahead.
    const { mock } = t.mock.getter(Watch.prototype, 'isBehind')
    const source = new BalsaSource(client, NO_BYTES, systemClock(), undefined, 2 * BATCH_BYTES)
    const seen: number[] = []
    for await (const batch of source.changesAfter(1)) {
      if (seen.length === 0) await until('a full buffer', () => mock.calls.some(({ result }) => result))
      if (seen.push(...batch.map(({ revision }) => revision)) >= written.length) break
    }
    assert.deepEqual(seen, written)
  })

  it("requests etcd's next page while the current one is in use", async (t) => {
    await using node = await startLiveNode()
    const endpoints = [node.clientAddress]
    await using client = new BalsaClient({ endpoints })
    const { revision } = await client.putMany(Array.from({ length: 500 }, (_, i) => [`k${i}`, ''] as const))
    const { mock } = t.mock.method(EtcdConnection.prototype, 'unary')
    const source = new EtcdSource({ endpoints, tls: undefined, login: undefined }, NO_BYTES, systemClock())
    t.after(() => source.close())
    await source.entries(revision)[Symbol.asyncIterator]().next()
    await until('two pages', () => mock.calls.filter((call) => call.arguments[2] === 'bulk').length === 2)
  })

  it('has smaller pages on a small node', async (t) => {
    await using node = await startLiveNode()
    await using client = new BalsaClient({ endpoints: [node.clientAddress] })
    let revision = 0
    for (let batch = 0; batch < 7; batch++) {
      const pairs = Array.from({ length: 1000 }, (_, i) => [`${batch}/${i}`, 'v'.repeat(1000)] as const)
      revision = (await client.putMany(pairs)).revision
    }
    const etcd = t.mock.method(EtcdConnection.prototype, 'unary').mock
    const balsa = t.mock.method(Requests.prototype, 'read').mock
    async function largestPage(scheme: string, memory: string): Promise<number> {
      for (const mock of [etcd, balsa]) mock.resetCalls()
      const { config } = resolveConfig({ flags: { id: 'n1', memory }, env: {} })
      const source = await openSource(scheme + node.clientAddress, NO_BYTES, config, new ManualClock())
      t.after(() => source.close())
      const keys = new Set<string>()
      for await (const { key } of source.entries(revision)) keys.add(String(key))
      assert.equal(keys.size, 7000)
      return Math.max(
        ...etcd.calls.map((call) => (call.arguments[1] as { limit?: number }).limit ?? 0),
        ...balsa.calls.map((call) => call.arguments[2]!.limit),
      )
    }
    for (const scheme of ['', 'etcd://']) {
      assert.ok((await largestPage(scheme, '256MiB')) < 2500, scheme)
      assert.ok((await largestPage(scheme, '1GiB')) >= 4000, scheme)
    }
  })
})
