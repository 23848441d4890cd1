import assert from 'node:assert/strict'
import { test } from 'node:test'
import { memoryCgroupIn } from '../../../campaigns/overload/cgroups.ts'
import {
  type Observations,
  problemsOf,
  type Result,
  summaryOf,
  tableOf,
} from '../../../campaigns/overload/verdict.ts'

test('each criterion can fail an overload scenario on its own', () => {
  const fast = new Array<number>(100).fill(5)
  const latencies = { put: fast, get: fast, stale: fast, watch: fast }
  const problems = (result: Partial<Result>, client: Partial<Observations> = {}): string[] => {
    const clients = [{ api: 'etcd', latencies, errors: [], isLeaseLost: false, ...client } as const]
    return problemsOf({ clients, deaths: [], hasLeaderChanged: false, peakMiB: 512, ...result }, 512)
  }
  assert.deepEqual(problems({}, { latencies: { ...latencies, put: [900, ...fast] } }), [])
  assert.deepEqual(problems({}, { latencies: { ...latencies, put: [900, 100, ...fast] } }), [
    'etcd API too slow',
  ])
  assert.deepEqual(problems({}, { latencies: { ...latencies, watch: [] } }), ['etcd API measured no watch'])
  assert.deepEqual(problems({}, { errors: ['a', 'b'] }), ['etcd API had 2 errors'])
  assert.deepEqual(problems({}, { isLeaseLost: true }), ['etcd API lost its lease'])
  assert.deepEqual(problems({ deaths: ['n1 died'] }), ['n1 died'])
  assert.deepEqual(problems({ hasLeaderChanged: true }), ['leader changed'])
  assert.deepEqual(problems({ staleNodes: ['n2'] }), ['n2 became stale'])
  assert.deepEqual(problems({ peakMiB: 513 }), ['memory above 512 MiB'])
  assert.deepEqual(problems({ failure: 'loading failed' }), ['loading failed'])
})

test('a slow scenario has figures, and one in which a node died has none', () => {
  const latencies = { put: [777], get: [5], stale: [3], watch: [5] }
  const clients = [{ api: 'etcd', latencies, errors: [], isLeaseLost: false } as const]
  const heavy = { outcome: 'ok', seconds: 2 }
  const slow: Result = { clients, heavy, deaths: [], hasLeaderChanged: false, peakMiB: 333 }
  const dead = { ...slow, deaths: ['n1 died'] }
  const figuresOf = (result: Result) =>
    summaryOf({ name: 'a', title: 'A' }, result, { memory: 512, cgroup: true, latencyCheck: true }).figures
  assert.deepEqual(figuresOf(slow), { p99Ms: 777, staleP99Ms: 3, peakMiB: 333, heavy })
  assert.equal(figuresOf(dead), undefined)
  assert.match(tableOf([['A', slow]], 512), /777 \| 333/)
  assert.match(tableOf([['A', dead]], 512), /\| ok [| ]+n1 died/)
})

test("only the process's own memory cgroup is found", () => {
  const v1 = '40 36 0:36 /pod /cg/memory rw - cgroup cgroup rw,memory'
  const v2 = '46 36 0:42 / /cg/unified rw - cgroup2 cgroup2 rw'
  assert.deepEqual(memoryCgroupIn('4:memory:/pod/a\n0::/', `${v2}\n${v1}`), {
    version: 1,
    dir: '/cg/memory/a',
  })
  assert.deepEqual(memoryCgroupIn('0::/a/b', v2), { version: 2, dir: '/cg/unified/a/b' })
  assert.equal(memoryCgroupIn('4:memory:/other', v1), undefined)
  assert.equal(memoryCgroupIn('0::/../a', v2), undefined)
})
