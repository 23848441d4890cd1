import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type Result, workloadChart, workloadTables } from '../../bench/workloads/table.ts'

function resultOf(label: string, rates: readonly number[], peakMb: number): Result {
  const samples = rates.map((rate) => ({ workload: 'Get', rate, p99Ms: 2, cpuUs: 100, threadUs: 22 }))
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
    assert.ok(tables.endsWith('| Get | 22.0 | 45,000 |'), tables)
  })

  it('draws a bar for the ratio of the median rates', () => {
    const chart = workloadChart([resultOf('etcd', [900, 100, 200], 0), resultOf('balsa', [100], 0)])
    const [, from, to] = /x1="(\d+)" [^>]* x2="(\d+)" [^>]*"14"\/>\n<text[^>]*>0\.50</.exec(chart)!
    assert.ok(chart.includes(`<text x="${from}" y="44" text-anchor="middle">1×`), chart)
    assert.ok(chart.includes(`<text x="${to}" y="44" text-anchor="middle">0.5×`), chart)
  })
})
