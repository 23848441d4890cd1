import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { DiskStatus } from '../../../src/replica/health/disk-status.ts'
import { quotaOf } from '../../../src/api/etcd/metrics/metrics.ts'
import { byGrpc, byJson } from './support/etcd-client.ts'
import { type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { until } from '../../support/until.ts'

const scrape = async (node: LiveNode): Promise<string> =>
  (await fetch(`http://${node.clientAddress}/metrics`)).text()

/** The sum of the samples whose line starts with `name` and contains all `parts`. */
function sum(text: string, name: string, ...parts: string[]): number {
  const lines = text
    .split('\n')
    .filter((line) => line.startsWith(name) && parts.every((part) => line.includes(part)))
  assert.ok(lines.length > 0, name)
  return lines.reduce((total, line) => total + Number(line.split(' ').at(-1)), 0)
}

it("exports none of etcd's metrics by default", async () => {
  await using node = await startLiveNode()
  assert.doesNotMatch(await scrape(node), /^(etcd|grpc)_/m)
})

it("counts calls over gRPC and JSON by etcd's method and status", async () => {
  await using node = await startLiveNode({ etcdMetrics: 'on', checkpointIntervalMs: '10' })
  using grpc = byGrpc(node.clientAddress)
  await grpc('KV.Put', { key: 'aw==', value: 'dg==' })
  await byJson(node.clientAddress)('KV.Put', { key: 'aw==', value: 'dg==' })
  await grpc('KV.Range', { key: 'aw==', revision: '1000' })
  await grpc('KV.Range', { key: 'AA==', range_end: 'AA==' })
  await grpc('Lease.LeaseKeepAlive', { ID: '1' })
  const text = await until('the end of the stream, and a checkpoint', async () => {
    const now = await scrape(node)
    const hasEnded = sum(now, 'grpc_server_handled_total', '"LeaseKeepAlive"', '"bidi_stream"', '"OK"') === 1
    return hasEnded && sum(now, 'etcd_disk_backend_commit_duration_seconds_count') > 0 && now
  })
  assert.equal(sum(text, 'grpc_server_handled_total', '"etcdserverpb.KV"', '"Put"', '"OK"'), 2)
  assert.equal(sum(text, 'grpc_server_handled_total', '"Range"', '"OutOfRange"'), 1)
  assert.equal(sum(text, 'grpc_server_handled_total'), 5)
  assert.equal(sum(text, 'grpc_server_started_total'), 5)
  assert.equal(sum(text, 'grpc_server_handling_seconds_count'), 4)
  assert.equal(sum(text, 'etcd_server_proposals_failed_total'), 0)
  assert.equal(sum(text, 'etcd_server_has_leader'), 1)
  assert.ok(sum(text, 'etcd_network_client_grpc_sent_bytes_total') > 0)
  assert.ok(sum(text, 'etcd_disk_wal_fsync_duration_seconds_bucket', 'le="8.192"') >= 2)
})

it('the quota is the size at which the disk or memory would stop writes', () => {
  const quota = (disk: Partial<DiskStatus>, usedRatio = 0, isLow = false) =>
    quotaOf(
      {
        disk: { stateBytes: 900, freeBytes: 5000, lowOnSpace: false, ...disk } as DiskStatus,
        view: { memory: { node: 'n1', limitBytes: 1, usedRatio, isLow } },
      },
      1000,
    )
  assert.equal(quota({}), 4900)
  assert.equal(quota({}, 0.5), 4900)
  assert.equal(quota({}, 0.9), 1000)
  assert.equal(quota({ freeBytes: 1010 }, 0.9), 910)
  assert.equal(quota({}, 0.96, true), 900)
  assert.equal(quota({ freeBytes: 1100, lowOnSpace: true }), 900)
})
