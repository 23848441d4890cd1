import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ApplyResult } from '../../../src/kv/types.ts'
import { EntryKind, type LogEntry } from '../../../src/raft/types.ts'
import { Proposals } from '../../../src/replica/writes/proposals.ts'
import { countSurvivors } from '../../support/garbage.ts'
import { IDLE } from './idle-leader.ts'

it('a leader releases applied writes although later ones are always pending', async () => {
  const proposals = new Proposals({ maxWaitingProposals: 10, maxWaitingBytes: 1e6 })
  const written = Array.from({ length: 20 }, (_, i) => {
    const data = new Uint8Array(1000)
    proposals.add({ kind: EntryKind.Command, data })
    proposals.next(0, IDLE)
    proposals.placed(i + 1, 0)
    if (i > 0) proposals.applied({ index: i } as LogEntry, {} as ApplyResult)
    return new WeakRef(data)
  })
  assert.equal(await countSurvivors(written), 1)
  assert.equal(proposals.waiting, 1)
})
