import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { EntryKind } from '../../../src/raft/types.ts'
import type { PendingWrite } from '../../../src/replica/pending.ts'
import { type LeaderState, WAIT_REASONS, type WaitReason } from '../../../src/replica/writes/batch-planner.ts'
import { Proposals } from '../../../src/replica/writes/proposals.ts'
import { IDLE as UNMEASURED } from './idle-leader.ts'

const IDLE = { ...UNMEASURED, busyMs: 0 }

function writes(count: number, traits: Partial<PendingWrite> = {}): PendingWrite[] {
  const write = { kind: EntryKind.Command, data: new Uint8Array(100), session: 1, request: undefined }
  return Array.from({ length: count }, () => ({ ...write, ...traits }))
}

/** The writes of the last batch at time 0, those that have arrived since, and the leader after 10 ms. */
interface Row {
  readonly before: PendingWrite[]
  readonly after?: PendingWrite[]
  readonly leader?: Partial<LeaderState>
  readonly ms?: number
}

const COMPETING = [...writes(500), ...writes(1, { session: 2 })]

const ROWS: Record<WaitReason, Row> = {
  weight: { before: writes(1, { weight: 2 }), after: writes(1, { weight: 1 }) },
  uncommitted: { before: writes(1, { data: new Uint8Array(4 * 2 ** 20) }) },
  network: { before: writes(1, { data: new Uint8Array(500_000) }), leader: { sendableBytes: 0 } },
  transfer: { before: writes(1), leader: { isTransferring: true } },
  disk: { before: writes(1), leader: { isWritingLog: true } },
  applier: { before: COMPETING, leader: { hasUnapplied: true }, ms: Infinity },
  fairness: { before: COMPETING, ms: 15 },
  small_batch: { before: writes(10), leader: { busyMs: 8 }, ms: 10 },
}

function prepare({ before, after = writes(1) }: Row): Proposals {
  const proposals = new Proposals({ maxWaitingProposals: Infinity, maxWaitingBytes: Infinity })
  for (const write of before) proposals.add(write)
  proposals.next(0, IDLE)
  proposals.placed(1, 0)
  for (const write of after) proposals.add(write)
  return proposals
}

describe('the next batch', () => {
  it('over a narrow link has the oldest write and the small ones of other clients', () => {
    const large = writes(8, { data: new Uint8Array(300_000) })
    const proposals = prepare({ before: writes(1), after: [...large, ...writes(1, { session: 2 })] })
    const batch = proposals.next(10, { ...IDLE, sendableBytes: 1000 })
    assert.deepEqual(
      batch.map(({ data }) => data.length),
      [300_000, 100],
    )
  })

  for (const reason of WAIT_REASONS)
    it(`waits because of ${reason}, which counts once`, () => {
      const { leader, ms } = ROWS[reason]
      const proposals = prepare(ROWS[reason])
      for (let i = 0; i < 2; i++)
        assert.deepEqual(proposals.decide(10, { ...IDLE, ...leader }), { reason, ...(ms && { ms }) })
      assert.deepEqual(
        [...proposals.waits].filter(([, count]) => count > 0),
        [[reason, 1]],
      )
    })

  for (const reason of ['fairness', 'small_batch'] as const)
    it(`waits no longer than 25 ms because of ${reason}`, () => {
      assert.equal(prepare(ROWS[reason]).decide(25, { ...IDLE, busyMs: 25 }), 'propose')
    })

  it('does not wait to grow if the CPU has time, the last one was a lone write, or it is large enough', () => {
    assert.equal(prepare({ before: writes(10) }).decide(10, { ...IDLE, busyMs: 4 }), 'propose')
    assert.equal(prepare({ before: writes(1) }).decide(10, { ...IDLE, busyMs: 10 }), 'propose')
    const large = prepare({ before: writes(10), after: writes(20) })
    assert.equal(large.decide(10, { ...IDLE, busyMs: 10 }), 'propose')
  })
})
