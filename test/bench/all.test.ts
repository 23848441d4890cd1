import assert from 'node:assert/strict'
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { impairedTable, staleTable } from '../../bench/all/client-tables.ts'
import { markdownTable, missingBlocks, readPages, withSection, writePages } from '../../bench/all/page.ts'
import { SECTIONS } from '../../bench/all/sections.ts'
import {
  deletesTable,
  duelTable,
  failoverTable,
  largeTable,
  medianRuns,
  overloadTable,
  recoveryTable,
  throughputTable,
} from '../../bench/all/tables.ts'
import { ROUNDS } from '../../bench/availability/rounds.ts'
import { Scoreboard } from '../../bench/etcd/scoreboard.ts'
import type { Row } from '../../bench/measure.ts'
import type { Summary } from '../../bench/overload-summary.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const ROOT = join(import.meta.dirname, '..', '..')

describe('rewriting the performance page', () => {
  const EMPTY = '<!--measured-->\n<!--/measured-->\n\nA\n\n<!--a-->\n<!--/a-->\n\nB\n\n<!--b-->\n<!--/b-->\n'
  const save = (page: string, name: string, markdown: string, commit = 'c1'): string =>
    withSection(page, { name, markdown }, { commit, node: 'v26.15.1' }, '2 cores')

  it('replaces one block and the commit, and leaves the rest alone', () => {
    assert.equal(
      save(save(EMPTY, 'a', 'old', 'c0'), 'a', 'new $&'),
      '<!--measured-->\n\nMeasured on commit c1 with Node.js 26.15.1. The machine has 2 cores.\n\n<!--/measured-->\n\n' +
        'A\n\n<!--a-->\n\nnew $&\n\n<!--/a-->\n\nB\n\n<!--b-->\n<!--/b-->\n',
    )
  })

  it('names the sections of each commit for as long as they differ', () => {
    const mixed = save(save(EMPTY, 'a', '1'), 'b', '2', 'c2')
    assert.match(
      mixed,
      /on commit c1 with Node.js 26.15.1 \(a\), and on commit c2 with Node.js 26.15.1 \(b\)\./,
    )
    assert.match(save(mixed, 'a', '3', 'c2'), /Measured on commit c2 with Node.js 26.15.1\. /)
  })

  it('names the commit once when all sections have it', () => {
    const old = save(save(EMPTY, 'a', '1'), 'b', '2')
    assert.deepEqual(save(save(old, 'a', '3', 'c2'), 'b', '4', 'c2').match(/c\d/g), ['c2'])
  })

  it('fails if a marker is missing', () => {
    assert.throws(() => save(EMPTY.replace('<!--/a-->', ''), 'a', '1'), /no markers <!--a-->/)
  })

  it('finds every section in the manual, also after filling and formatting it', async () => {
    // The ratios' run also fills the block of the ceiling.
    const names = [...SECTIONS.map(({ name }) => name), 'ceiling']
    const table = markdownTable(['Name', 'Value'], [['a|b', '1']])
    const filled = names.reduce((page, name) => save(page, name, table), await readPages(ROOT))
    const copy = temporaryDirectory()
    mkdirSync(join(copy, 'docs'))
    await writePages(copy, filled)
    const page = await readPages(copy)
    assert.deepEqual(missingBlocks(page, names), [])
    assert.match(page, /Measured on commit c1 with Node.js 26.15.1\. /)
    assert.ok(page.includes('| Name | Value |\n| ---- | ----: |\n| a b  |     1 |'))
  })
})

describe('the tables of the performance page', () => {
  const passed = (name: string, outcome: string): Summary => {
    const figures = { p99Ms: 120.2, staleP99Ms: 7, peakMiB: 99, heavy: { outcome, seconds: 4 } }
    return { name, title: name, cgroup: true, problems: [], figures }
  }

  it('show the ratios and warnings of the duel', () => {
    const scores = new Scoreboard(['etcd', 'balsa'])
    const calls = ['Quiet put', 'Quiet get', 'Puts', 'Gets']
    for (const row of [
      ...[
        'Start of three nodes',
        'CPU time per node',
        'Idle CPU per node',
        'Memory per node without mapped files',
      ],
      ...calls.flatMap((call) => [`${call} at the leader`, `${call} at a follower`]),
    ]) {
      scores.add(`${row}, 60 s after start`, 'etcd', 2)
      scores.add(`${row}, 60 s after start`, 'balsa', 3)
    }
    scores.warn('etcd: the leader changed')
    const lines = duelTable(scores.toJSON(), '3.7.4').split('\n')
    assert.equal(lines[0], '|  | Balsa | etcd 3.7.4 | Advantage |')
    assert.ok(lines.includes('| Idle memory (MB) | 3.00 | 2.00 | 0.67 |'))
    assert.ok(lines.includes('| Gets per second, leader | 3.00 | 2.00 | 1.50 |'))
    assert.equal(lines.at(-1), 'Warning: etcd: the leader changed.')
    assert.throws(() => duelTable({ rows: {}, warnings: [] }, '3.7.4'), /no result/)
  })

  it('show throughput with its latencies', () => {
    const rows = ['put', 'get', 'lease-get'].map(
      (op, i) => ({ op, inFlight: 1, opsPerSecond: 1000 * (i + 1), p50: 0.24, p99: 11 }) as Row,
    )
    const slower = rows.map((row) => ({ ...row, opsPerSecond: row.opsPerSecond / 2 }))
    assert.match(
      throughputTable(rows, slower),
      /^\| Lease read, 1 in flight \| 3,000 \| 0\.2 \| 11\.0 \| 1,500 /m,
    )
  })

  it('show the median downtime of faults that the benchmark injects', () => {
    const outcomes = ROUNDS.map(({ name }) => ({ round: name, gaps: [1, 1400.4, 9000], failed: 0 }))
    assert.match(failoverTable(outcomes), /^\| Partition the leader \| 1,400 \| 0 \|$/m)
  })

  it('show what went wrong under overload, instead of the figures', () => {
    const failed = { name: 'a', title: 'Flood', cgroup: false, problems: ['n1 died'] }
    assert.match(overloadTable([failed], []), /\| Flood \| a node crashed \| +\| +\| +\|\n\n.*no cgroup/)
    assert.match(overloadTable([passed('a', 'ok')], [failed]), /120 \| 99 \| a node crashed \| +\|$/)
    assert.match(overloadTable([passed('a', 'ok')]), /120 \| 99 \|$/)
  })

  it('show a rate only for a delete that finished', () => {
    const balsa = [passed('batched-delete', '8000 deleted'), passed('atomic-delete', 'ok; compaction: ok')]
    assert.deepEqual(
      deletesTable(8000, balsa, [passed('atomic-delete', 'unfinished')])
        .split('\n')
        .slice(2),
      [
        '| Balsa, in batches | 2,000 | 120 | 7 |',
        '| Balsa, atomic | 2,000 | 120 | 7 |',
        '| etcd, atomic | did not finish |  |  |',
      ],
    )
  })

  it('show the median run of a scenario, unless one failed', () => {
    const runOf = (name: string, p99Ms: number): Summary => {
      const summary = passed(name, 'ok')
      return { ...summary, figures: { ...summary.figures!, p99Ms } }
    }
    const failed = { name: 'b', title: 'b', cgroup: true, problems: ['n1 died'] }
    const runs = [runOf('a', 300), runOf('b', 1), runOf('a', 9), failed, runOf('a', 80), runOf('b', 2)]
    assert.deepEqual(medianRuns(runs), [runOf('a', 80), failed])
  })

  it('give each client of an impaired node a row, in words', () => {
    const table = impairedTable([
      ['Wait', 'calls via nginx', 'go'],
      ['paused, leader', '1.0', '**> 30**'],
    ])
    assert.deepEqual(table.split('\n'), [
      '| Wait | Paused |',
      '| --- | --: |',
      "| The library's calls, through nginx | 1.0 |",
      '| The Go example | over 30 |',
    ])
    assert.match(
      impairedTable([
        ['Wait', 'go', 'etcd-go on etcd'],
        ['paused, leader', '**error**', '**error**'],
      ]),
      /example \| a call failed \|\n.*etcd \| lost its lease or place \|$/,
    )
    assert.throws(() => impairedTable([['Wait', 'rust']]), /no words for "rust"/)
  })

  it("show a stock client's longer wait behind a load balancer", () => {
    const cell = { system: 'current', fault: 'hung', client: 'etcd3', entrance: 'service' }
    const table = staleTable([
      { ...cell, entrance: 'one', waitsMs: { write: 9000, watch: 9000 } },
      { ...cell, waitsMs: { write: 1000, watch: 2000 } },
      { ...cell, system: 'etcd', waitsMs: { write: 4000, watch: 3000 } },
    ])
    assert.ok(table.endsWith('| etcd3 for Node.js | 2.0 | 4.0 |'), table)
  })

  it('show recovery times per gigabyte, beside those of etcd', () => {
    const store = { keys: 250_000, valueBytes: 2000, memoryLimitMb: 500, seconds: 20 }
    const steps = [
      'fill',
      'restart after kill -9',
      'replace a node',
      'backup',
      'restore a backup',
      'restore a backup, first start',
      "the archive's base",
      'restore the archive',
    ].map((step) => ({ ...store, step }))
    const lines = recoveryTable(steps, [{ ...store, step: 'replace a node', seconds: 7 }]).split('\n')
    assert.ok(lines.includes('| Replace a node | 20.0 | 40.0 |  | 7.00 |'))
    assert.ok(lines.includes('| Start the restored node | 20.0 |  |  |  |'))
  })

  it('show the highest memory use of any step of the large store', () => {
    const store = { keys: 1e7, valueBytes: 2000, memoryLimitMb: 3500 }
    const table = largeTable([
      { ...store, step: 'fill', seconds: 900, nodeAnonymousMb: 1400 },
      { ...store, step: 'size', diskMb: 21_500, nodeAnonymousMb: 2000 },
      { ...store, step: 'restart after kill -9', seconds: 22 },
      ...['export', 'backup', 'restore a backup'].map((step) => ({ ...store, step, seconds: 1 })),
      ...['list from disk', 'list again'].map((step) => ({ ...store, step, keysPerSecond: 1 })),
    ])
    for (const cells of [
      '10,000,000 keys of 2,000 bytes',
      'Disk (GB) | 21.5',
      'Peak memory (GB) | 2.00',
      '(s) | 22.0',
      'per million keys (s) | 2.20',
    ])
      assert.ok(table.includes(cells), cells)
  })
})
