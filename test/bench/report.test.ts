import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Row } from '../../bench/measure.ts'
import { escapeHtml, linePlot } from '../../bench/plot.ts'
import { latencyPlot, mediansOf } from '../../bench/rounds.ts'
import { tableOf } from '../../bench/table.ts'
import { resultsOf, tlsTable } from '../../bench/tls.ts'

function row(inFlight: number, opsPerSecond: number): Row {
  return {
    ...{ op: 'mixed', percent: 30, inFlight, opsPerSecond, valueBytes: 256, clients: 1, scans: 0, keys: 10 },
    ...{ p50: 1, p95: 2, p99: 3, p999: 4.5, errors: 6, acknowledged: 7, keysDistribution: 'uniform' },
    othersPercent: 12,
    processes: [
      { process: 'n1', role: 'follower', cpuUsPerOp: 30, rssBytes: 1e8, fileBytes: 0 },
      { process: 'n2', role: 'leader', cpuUsPerOp: 50, rssBytes: 2e8, fileBytes: 0 },
      { process: 'n3', role: 'follower', cpuUsPerOp: 40, rssBytes: 1e8, fileBytes: 0 },
    ],
  }
}

describe('the table', () => {
  it('has a line for each row, with its resource usage', () => {
    const rows = tableOf([row(16, 12_345)]).split('\n')
    const found = /mixed 30 %.*256.*16.*12,345.*1\.00.*2\.00.*3\.00.*4\.50.*6.*50\.0.*35\.0.*│ +│.*200.*12 /
    assert.ok(rows.some((line) => found.test(line)))
  })
})

describe('rounds', () => {
  it('become rows with the median of each figure', () => {
    const [one, other, ...more] = mediansOf([row(1, 30), row(2, 9), row(1, 10), row(1, 20)])
    assert.deepEqual([one?.opsPerSecond, one?.errors, one?.p50, other?.opsPerSecond], [20, 18, 1, 9])
    assert.equal(more.length, 0)
  })

  it('have fast and normal writes in one plot', () => {
    const { p50, p95, p99, p999 } = row(1, 10)
    const calls = { put: { p50, p95, p99, p999 }, get: { p50, p95, p99, p999 } }
    const svg = latencyPlot([row(1, 10), { ...row(1, 10), op: 'fast-mixed', calls }])
    assert.equal(svg.match(/Median latency/g)?.length, 1)
    assert.match(svg, />mixed 30 %<.*>put \(fast\)<.*>get \(fast\)</)
  })
})

describe('the comparison with TLS', () => {
  it('compares the medians of matching loads', () => {
    const plain = [row(1, 100), row(16, 2000), row(1, 300), row(16, 2000), row(1, 200)]
    const results = resultsOf(plain, [row(1, 150), row(16, 3000)])
    assert.deepEqual(
      results.map(({ inFlight, plain, tls, ratio }) => [inFlight, plain, tls, ratio]),
      [
        [1, 200, 150, 0.75],
        [16, 2000, 3000, 1.5],
      ],
    )
    assert.match(tlsTable(results), /mixed 30 %.* 16 .* 2,000 .* 3,000 .* 1\.50 /)
  })
})

describe('a plot', () => {
  const points = [
    [1, 0],
    [16, 50],
    [1024, 100],
  ] as const

  it('positions points according to the axes', () => {
    const svg = linePlot([{ name: 'put', points }], { title: 'T', x: 'X', y: 'Y', logarithmicX: true })
    const circles = [...svg.matchAll(/<circle cx="([\d.]+)" cy="([\d.]+)"/g)].map(([, x, y]) => [
      Number(x),
      Number(y),
    ])
    assert.deepEqual(circles, [
      [80, 310],
      [260, 175],
      [530, 40],
    ])
    assert.match(svg, /<path d="M80,310L260,175L530,40"/)
    assert.match(svg, />1,024<\/text>/)
  })

  it('has no NaN for a single point or all zeros', () => {
    const options = { title: 'T', x: 'X', y: 'Y' }
    assert.doesNotMatch(linePlot([{ name: 'a', points: [[3, 0]] }], options), /NaN|Infinity/)
    const logarithmic = { ...options, logarithmicX: true }
    assert.doesNotMatch(linePlot([{ name: 'a', points: [[64, 5]] }], logarithmic), /NaN|Infinity/)
    assert.throws(() => linePlot([], options), RangeError)
  })

  it('escapes text', () => {
    assert.equal(escapeHtml('<a href="x">&'), '&#60;a href=&#34;x&#34;&#62;&#38;')
    const svg = linePlot([{ name: '<script>', points }], { title: 'T', x: 'X', y: 'Y' })
    assert.doesNotMatch(svg, /<script>/)
  })
})
