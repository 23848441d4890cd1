import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { EntryKind } from '../../src/raft/types.ts'
import type { HeldWrites } from '../../src/raft/voting/votes.ts'
import { Lone } from './support/lone.ts'
import { vote, voteReply } from './support/messages.ts'

/** Records the core's calls. */
class Recorder implements HeldWrites {
  readonly own = [Buffer.from('own')]
  readonly calls: [string[][], number][] = []

  held(): readonly Uint8Array[] {
    return this.own
  }

  newestPromised(): number {
    return 0
  }

  firstEntry(held: readonly (readonly Uint8Array[])[], voters: number) {
    this.calls.push([held.map((each) => each.map((bytes) => Buffer.from(bytes).toString())), voters])
    return { kind: EntryKind.NoOp, data: new Uint8Array(0) }
  }
}

describe('writes held outside the log', () => {
  it('are sent with a vote, and only with a vote', () => {
    const heldWrites = new Recorder()
    const lone = new Lone({ raft: { heldWrites }, log: [1, 1] })
    const [granted] = lone.receive(vote({ term: 2, lastLogTerm: 1, lastLogIndex: 2 }))
    assert.deepEqual(granted, { ...voteReply({ from: 'n1', to: 'n2', term: 2 }), held: heldWrites.own })
    const [refused] = lone.receive(vote({ from: 'n3', term: 2, lastLogTerm: 1, lastLogIndex: 2 }))
    assert.ok(refused?.type === 'voteReply' && !refused.granted && refused.held === undefined)
  })

  it('reach the new leader from exactly a majority, itself included', () => {
    const heldWrites = new Recorder()
    const lone = new Lone({ raft: { heldWrites }, voters: ['n1', 'n2', 'n3', 'n4', 'n5'] })
    lone.campaign()
    const { term } = lone.view
    lone.receive({ ...voteReply({ from: 'n4', term }), held: [Buffer.from('of n4')] })
    lone.receive({ ...voteReply({ from: 'n4', term }), held: [Buffer.from('repeated')] })
    lone.receive(voteReply({ from: 'n2', term }))
    assert.equal(lone.view.role, 'leader')
    assert.deepEqual(heldWrites.calls, [[[['own'], [], ['of n4']], 5]])
    assert.deepEqual(lone.terms, [term], 'what the voters hold comes before anything else')
  })
})
