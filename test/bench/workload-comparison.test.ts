import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type Result, workloadTables } from '../../bench/workloads/table.ts'

function resultOf(label: string, rates: readonly number[], peakMb: number): Result {
  const samples = rates.map((rate) => ({ workload: 'Get', rate, p99Ms: 2, cpuUs: 100 }))
  return { label, samples, emptyMb: 10, peakMb, finalMb: 20 }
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
})
