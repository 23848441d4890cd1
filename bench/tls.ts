import Table from 'cli-table3'
import { startBalsa } from './clusters/balsa.ts'
import { measure, type MeasureOptions, type Row } from './measure.ts'
import { mediansOf } from './rounds.ts'
import { nameOf } from './table.ts'
import { isFast } from './workload.ts'

/** The same load with and without TLS. */
export interface TlsResult {
  readonly op: string
  readonly valueBytes: number
  readonly inFlight: number
  /** Operations per second. */
  readonly plain: number
  readonly tls: number
  /** `tls` divided by `plain`. */
  readonly ratio: number
}

/**
 * Measures a cluster without TLS and one with TLS on all connections. The measurements alternate so that background
 * activity affects both equally. Both clusters keep running, and one is idle while the other is measured.
 */
export async function compareTls(
  options: MeasureOptions & { readonly nodes: number; readonly basePort: number },
  log: (text: string) => void,
): Promise<TlsResult[]> {
  const { nodes, basePort, ops } = options
  const settings = { nodes, basePort, flags: ['--write-mode', ops.some(isFast) ? 'nilext' : 'raft'] }
  await using plain = await startBalsa(settings)
  await using encrypted = await startBalsa({ ...settings, tls: true })
  const rows: { plain: Row[]; tls: Row[] } = { plain: [], tls: [] }
  for (let round = 0; round < options.rounds; round++) {
    for (const [name, cluster] of [
      ['plain', plain],
      ['tls', encrypted],
    ] as const) {
      await measure({ ...options, rounds: 1 }, cluster, (row) => {
        rows[name].push(row)
        log(`${name}: ${row.op} of ${row.valueBytes} B at ${row.inFlight}: ${row.opsPerSecond}/s`)
      })
    }
  }
  return resultsOf(rows.plain, rows.tls)
}

/** Compares the medians of matching measurements. */
export function resultsOf(plain: readonly Row[], tls: readonly Row[]): TlsResult[] {
  const encrypted = mediansOf(tls)
  return mediansOf(plain).map((row, i) => {
    const { valueBytes, inFlight, opsPerSecond } = row
    const tlsOpsPerSecond = encrypted[i]!.opsPerSecond
    const ratio = Math.round((tlsOpsPerSecond / opsPerSecond) * 100) / 100
    return { op: nameOf(row), valueBytes, inFlight, plain: opsPerSecond, tls: tlsOpsPerSecond, ratio }
  })
}

/** Formats the results as a table for a terminal. */
export function tlsTable(results: readonly TlsResult[]): string {
  const table = new Table({
    head: ['operation', 'bytes', 'in flight', 'ops/s without TLS', 'with TLS', 'ratio'],
    colAligns: ['left', ...Array.from({ length: 5 }, () => 'right' as const)],
    style: { head: [], border: [] },
  })
  for (const { op, valueBytes, inFlight, plain, tls, ratio } of results) {
    const speeds = [plain, tls].map((speed) => speed.toLocaleString('en-US'))
    table.push([op, valueBytes, inFlight, ...speeds, ratio.toFixed(2)])
  }
  return table.toString()
}
