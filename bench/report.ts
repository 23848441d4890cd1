import { escapeHtml, linePlot, type Line, type PlotOptions } from './plot.ts'
import type { Row } from './measure.ts'
import { formatNumber } from './statistics.ts'
import { nameOf } from './table.ts'

const STYLE =
  'body{font:15px/1.4 system-ui,sans-serif;max-width:60em;margin:2em auto;padding:0 1em}' +
  'svg{max-width:100%;height:auto}table{border-collapse:collapse;font-variant-numeric:tabular-nums}' +
  'td,th{padding:.2em .7em;text-align:right;border-bottom:1px solid #ddd}td:first-child{text-align:left}'

/** Renders a self-contained HTML file with SVG plots and a table of the results. */
export function htmlReport(description: string, rows: readonly Row[]): string {
  const parts = [`<h1>Balsa: load on one machine</h1><p>${escapeHtml(description)}</p>`]
  if (rows.length > 0) {
    const plot = (title: string, y: string, pick: (row: Row) => number | undefined): void => {
      const options: PlotOptions = { title, x: 'operations in flight', y, logarithmicX: true }
      const lines = linesOf(rows, pick)
      if (lines.length > 0) parts.push(linePlot(lines, options))
    }
    plot('Throughput', 'operations per second', ({ opsPerSecond }) => opsPerSecond)
    plot('Median latency', 'p50, ms', ({ p50 }) => p50)
    plot('Tail latency', 'p99, ms', ({ p99 }) => p99)
    plot('Leader CPU time', 'µs per operation', leaderMetric('cpuUsPerOp'))
    parts.push(htmlTable(rows))
  }
  return (
    `<!doctype html><html lang="en"><meta charset="utf-8"><title>Balsa: load</title><style>${STYLE}</style>` +
    `<body>${parts.join('\n')}</body></html>\n`
  )
}

function leaderMetric(field: 'cpuUsPerOp'): (row: Row) => number | undefined {
  return ({ processes }) => processes.find(({ role }) => role === 'leader')?.[field]
}

/** Returns one line per operation and value size. */
function linesOf(rows: readonly Row[], pick: (row: Row) => number | undefined): Line[] {
  const lines = new Map<string, { name: string; points: [number, number][] }>()
  for (const row of rows) {
    const y = pick(row)
    if (y === undefined) continue
    const name = `${nameOf(row)}, ${row.valueBytes} B`
    const line = lines.get(name) ?? { name, points: [] }
    line.points.push([row.inFlight, y])
    lines.set(name, line)
  }
  return [...lines.values()]
}

function htmlTable(rows: readonly Row[]): string {
  const head = ['operation', 'bytes', 'in flight', 'ops/s', 'p50', 'p95', 'p99', 'p99.9 ms', 'errors']
  const cells = (row: Row): (string | number)[] => [
    ...[nameOf(row), row.valueBytes, row.inFlight, row.opsPerSecond.toLocaleString('en-US')],
    ...[row.p50, row.p95, row.p99, row.p999].map(formatNumber),
    row.errors,
  ]
  const lines = rows.map(
    (row) =>
      `<tr>${cells(row)
        .map((cell) => `<td>${escapeHtml(`${cell}`)}</td>`)
        .join('')}</tr>`,
  )
  return `<table><tr>${head.map((name) => `<th>${name}</th>`).join('')}</tr>${lines.join('')}</table>`
}
