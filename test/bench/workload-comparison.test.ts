import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Cluster } from '../../bench/clusters/cluster.ts'
import { whileNodesRun } from '../../bench/workloads/measure.ts'
import { type Result, workloadTables } from '../../bench/workloads/table.ts'

function resultOf(label: string, rates: readonly number[], peakMb: number): Result {
  const samples = rates.map((rate) => ({ workload: 'Get', rate, p99Ms: 2, cpuUs: 100 }))
  return { label, samples, emptyMb: 10, peakMb, finalMb: 20 }
}

function subjectOf(isRunning: boolean): { label: string; cluster: Cluster } {
  const nodes = [{ id: 'n2', isRunning, log: () => 'out of memory' }]
  return { label: 'balsa', cluster: { nodes } as unknown as Cluster }
}

describe('the comparison of workloads', () => {
  it('shows medians and memory, with ratios to etcd', () => {
    const tables = workloadTables([
      resultOf('etcd', [900, 100, 200], 50),
      resultOf('balsa', [300, 1, 400], 100),
    ])
    assert.ok(tables.includes('| Get | 200 | 300 (1.50) | 2.00 | 2.00 (1.00) | 100 | 100 (1.00) |'), tables)
    assert.ok(tables.includes('| Peak | 50 | 100 (2.00) |'), tables)
  })

  it('has no results if a call failed or a node exited', async () => {
    assert.equal(await whileNodesRun([subjectOf(true)], Promise.resolve(1)), 1)
    await assert.rejects(whileNodesRun([subjectOf(true)], Promise.reject(new Error('conflict'))), /conflict/)
    await assert.rejects(
      whileNodesRun([subjectOf(false)], Promise.resolve(1)),
      /n2 of balsa exited:\nout of memory/,
    )
  })
})
