import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { kvMethods } from '../../../src/api/etcd/kv/kv.ts'
import { handleRange, readEntireRange, streamRange } from '../../../src/api/etcd/kv/range.ts'
import { type RangeRequest, methodsOf, loadEtcdProtos } from '../../../src/api/etcd/messages.ts'
import { EtcdNode } from '../../../src/api/etcd/node.ts'
import { ReadJob } from '../../../src/api/etcd/read-job.ts'
import type { LocalRead } from '../../../src/replica/pending.ts'
import { EncodedEntries, encodedRead } from '../../../src/wire/keys/reads.ts'
import { rangeResponse } from '../../../src/wire/unary/reads.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'

const { Range } = methodsOf(loadEtcdProtos(), 'etcdserverpb.KV')

/** A node whose store returns these keys in one page for every range, and counts the requests. */
function nodeWith(keys: readonly string[]): EtcdNode & { readonly asked: number } {
  const entries = keys.map((key) => ({
    ...{ key: Buffer.from(key), value: new Uint8Array(0), lease: 0n },
    ...{ createRevision: 2, modRevision: 2, version: 1 },
  }))
  const bytes = rangeResponse.encode({ revision: 2, entries, rest: undefined })
  const node = {
    asked: 0,
    mayReadLocally: () => true,
    checkReadable: async () => {},
    deps: { maxRequestBytes: 2 ** 20, maxTxnOps: 128 },
    store: {
      read() {
        node.asked++
        return encodedRead(Buffer.from(bytes))
      },
    },
  }
  return node as unknown as ReturnType<typeof nodeWith>
}

const request = (more: object): RangeRequest =>
  Range!.requestDeserialize(
    Range!.requestSerialize({ key: Buffer.from('k'), range_end: Buffer.from('l'), ...more }),
  ) as RangeRequest

describe("ranges of etcd's API", () => {
  it('may have as many keys as fit into a page, even if they are read as objects', async () => {
    const node = nodeWith(Array.from({ length: 130_000 }, (_, i) => `k${i}`))
    const { length } = await readEntireRange(node, request({}), {})
    assert.equal(length, 130_000)
  })

  it("at older revisions report the cluster's revision, even on a node that lags", async () => {
    const headers: number[] = []
    const node: EtcdNode = {
      revision: 5,
      compactRevision: 0,
      mayReadLocally: () => true,
      whenReplayed: async () => {},
      clusterRevision: (key: Uint8Array) => EtcdNode.prototype.clusterRevision.call(node, key, {}),
      clock: new ManualClock(),
      budget: { release() {} },
      replica: { machine: { revision: 5 }, scheduler: new Scheduler(new ManualClock()) },
      checkReadable: async () => {},
      // The leader, to which linearizable reads are forwarded, is at revision 9.
      store: {
        read: async ({ revision, consistency }: LocalRead) => ({
          revision: revision || (consistency === 'stale' ? 5 : 9),
          entries: new EncodedEntries(1024),
        }),
      },
      writeHeader: (_writer: unknown, revision: number) => headers.push(revision),
    } as unknown as EtcdNode
    for (const serializable of [false, true]) {
      const past = request({ revision: '3', serializable })
      await ReadJob.run(node, {}, (job) => handleRange(job, past))
      await streamRange(node, past, {}, () => undefined as never)
    }
    assert.deepEqual(headers, [9, 9, 5, 5])
  })

  it('are not read if their transaction has too many operations', async () => {
    const node = nodeWith(['k'])
    const success = Array.from({ length: 129 }, () => ({ request_range: request({ revision: '2' }) }))
    const txn = { compare: [], success, failure: [{ request_delete_range: request({}) }] }
    await assert.rejects(async () => kvMethods(node).Txn!(txn as never, {}, 0), /too many operations/)
    assert.equal(node.asked, 0)
  })
})
