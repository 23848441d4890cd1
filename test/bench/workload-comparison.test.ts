import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { ceilingTable, type Result, workloadChart, workloadTables } from '../../bench/workloads/table.ts'

function resultOf(label: string, rates: readonly number[], peakMb: number): Result {
  const samples = rates.map((rate) => ({
    workload: 'Get a random key',
    rate,
    p99Ms: 2,
    cpuUs: 100,
    threadUs: 22,
  }))
  return { label, samples, peakMb, finalMb: 20 }
}

describe('the comparison of workloads', () => {
  it('shows medians and memory, with ratios that are higher if Balsa does better', () => {
    const tables = workloadTables([
      resultOf('etcd', [900, 100, 200], 50),
      resultOf('balsa', [300, 1, 400], 100),
    ])
    assert.ok(tables.includes('| Get a random key | 300 | 200 | 1.50 |'), tables)
    assert.ok(tables.includes('| Peak | 100 | 50 | 0.50 |'), tables)
  })

  it('shows the rate that the busiest thread allows', () => {
    assert.ok(ceilingTable(resultOf('balsa', [1], 0)).endsWith('| Get a random key | 22.0 | 45,000 |'))
  })

  it('draws a bar for the ratio of the median rates', () => {
    const chart = workloadChart([resultOf('etcd', [900, 100, 200], 0), resultOf('balsa', [100], 0)])
    const [, from, to] = /x1="(\d+)" [^>]* x2="(\d+)" [^>]*"14"\/>\n<text[^>]*>0\.50</.exec(chart)!
    assert.ok(chart.includes(`<text x="${from}" y="44" text-anchor="middle">1×`), chart)
    assert.ok(chart.includes(`<text x="${to}" y="44" text-anchor="middle">0.5×`), chart)
  })
})
