import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from '../../../scripts/lib/typescript.mjs'
import { balsaMaelstrom } from '../../../campaigns/maelstrom/node-process.ts'
import { runWorkbench } from '../../../campaigns/maelstrom/workbench.ts'

const WITHOUT_RAFT = fileURLToPath(
  new URL('../../../campaigns/maelstrom/fixtures/without-raft.ts', import.meta.url),
)
const WITHOUT_CONDITIONS = new URL(
  '../../../campaigns/maelstrom/fixtures/without-conditions.ts',
  import.meta.url,
).href

/** The smallest, shortest run that still detects the violations. */
const SMALL = {
  workload: 'lin-kv',
  nodes: 3,
  concurrency: 9,
  rate: 200,
  latencyMs: 5,
  distribution: 'exponential',
  loss: 0,
  partitionMs: undefined,
  durationMs: 1500,
  minCompleted: 300,
  seed: 1,
} as const

describe('the workbench', { concurrency: true }, () => {
  it('finds balsa maelstrom linearizable under a partition and message loss', async () => {
    const report = await runWorkbench({ ...SMALL, loss: 0.01, partitionMs: 1000 })
    assert.deepEqual(report.problems, [])
    assert.equal(report.verdict, 'valid', report.explanation)
    assert.ok(report.tally.answered > 0)
    assert.ok(report.partitions.length > 0)
  })

  it('rejects local reads', async () => {
    const report = await runWorkbench({ ...SMALL, command: balsaMaelstrom('--reads', 'local') })
    assert.deepEqual(report.problems, [])
    assert.equal(report.verdict, 'violation')
  })

  it('rejects a node that skips Raft', async () => {
    const report = await runWorkbench({
      ...SMALL,
      command: [process.execPath, ...RUN_TYPESCRIPT, WITHOUT_RAFT],
    })
    assert.deepEqual(report.problems, [])
    assert.equal(report.verdict, 'violation')
  })
  it('finds list transactions strictly serializable under a partition', async () => {
    const report = await runWorkbench({
      ...SMALL,
      workload: 'txn-list-append',
      rate: 100,
      partitionMs: 600,
      durationMs: 1000,
      minCompleted: 50,
    })
    assert.deepEqual(report.problems, [])
    assert.equal(report.verdict, 'valid', report.explanation)
    assert.ok(report.tally.answered > 0)
    assert.ok(report.partitions.length > 0)
  })

  it('rejects transactions that ignore their conditions', async () => {
    const [program, ...args] = balsaMaelstrom()
    const report = await runWorkbench({
      ...SMALL,
      workload: 'txn-list-append',
      nodes: 1,
      concurrency: 20,
      rate: 1000,
      durationMs: 300,
      command: [program!, ...RUN_TYPESCRIPT, '--import', WITHOUT_CONDITIONS, ...args],
    })
    assert.deepEqual(report.problems, [])
    assert.equal(report.verdict, 'violation')
  })
})
