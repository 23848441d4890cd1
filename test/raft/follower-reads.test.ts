import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { configurationOf } from '../../src/raft/configuration.ts'
import type { Message } from '../../src/raft/messages.ts'
import { MAX_READ_ROUNDS } from '../../src/raft/reads.ts'
import { EntryKind } from '../../src/raft/types.ts'
import { command, entriesOfTerms } from './support/entries.ts'
import { Lone, type LoneOptions } from './support/lone.ts'
import {
  append,
  appendReply,
  heartbeat,
  heartbeatReply,
  readIndex,
  readIndexReply,
} from './support/messages.ts'

const FIVE = ['n1', 'n2', 'n3', 'n4', 'n5']
const ENTRIES = entriesOfTerms([1, 1, 1])

const requestsIn = (messages: Message[]): number[] =>
  messages.flatMap((message) => (message.type === 'readIndex' ? [message.context] : []))

const repliesIn = (messages: Message[]) => messages.filter((message) => message.type === 'readIndexReply')

/** A follower of n2 in term 1. */
function follower(options?: LoneOptions): Lone {
  const lone = new Lone(options)
  lone.receive(heartbeat())
  return lone
}

/** Returns the context of the request that the read causes, if any. */
function read(lone: Lone, id: number): number | undefined {
  lone.server.step({ type: 'readIndex', id })
  return requestsIn(lone.sent())[0]
}

/** Advances time while the leader's heartbeats keep arriving. */
function pass(lone: Lone, ticks: number): void {
  for (let i = 0; i < ticks; i++) {
    lone.tick()
    lone.receive(heartbeat())
  }
}

describe('a read at a follower', () => {
  for (const [who, initialConfiguration] of Object.entries({
    follower: configurationOf(['n1', 'n2', 'n3']),
    learner: configurationOf(['n2', 'n3'], ['n1']),
  })) {
    it(`is served only once the ${who} has applied the read index`, () => {
      const lone = follower({ raft: { initialConfiguration } })
      const { server } = lone
      server.auto.apply = false
      lone.receive(readIndexReply({ context: read(lone, 1)!, index: 3, leaderCommit: 2 }))
      lone.receive(append({ entries: ENTRIES }))
      server.apply()
      assert.deepEqual([lone.view.lastApplied, server.served], [2, []])
      lone.receive(heartbeat({ leaderCommit: 3 }))
      assert.deepEqual(server.served, [], 'committed is not enough')
      server.apply()
      assert.deepEqual(server.served, [1])
    })
  }

  it('waits for the next request if it arrives during one', () => {
    const lone = follower()
    const first = read(lone, 1)!
    assert.deepEqual([read(lone, 2), read(lone, 3)], [undefined, undefined])
    const next = requestsIn(lone.receive(readIndexReply({ context: first })))
    assert.deepEqual([lone.server.served, next.length], [[1], 1])
    assert.deepEqual(lone.receive(readIndexReply({ context: first })), [])
    assert.deepEqual(lone.server.served, [1], 'a duplicate is ignored')
    assert.deepEqual(lone.receive(readIndexReply({ context: next[0]! })), [])
    assert.deepEqual(lone.server.served, [1, 2, 3])
  })

  it('is served by the reply to its own pipelined request or a later one, of which there is a limited number', () => {
    const lone = follower()
    const ids = Array.from({ length: MAX_READ_ROUNDS + 5 }, (_, i) => i + 1)
    for (const id of ids) {
      lone.server.step({ type: 'readIndex', id })
      lone.server.step({ type: 'pipelineReads' })
    }
    const contexts = requestsIn(lone.sent())
    assert.equal(contexts.length, MAX_READ_ROUNDS)
    for (const context of [contexts[1]!, contexts[0]!, contexts.at(-1)! + 1]) {
      assert.deepEqual(lone.receive(readIndexReply({ context })), [])
      assert.deepEqual(lone.server.served, [1, 2])
    }
    pass(lone, 11)
    assert.deepEqual(lone.server.refused, ids.slice(2))
  })

  it('ignores the reply to a request from before a restart', () => {
    const lone = follower()
    const earlier = read(lone, 1)!
    lone.server.crash()
    lone.server.start()
    lone.receive(heartbeat())
    const context = read(lone, 2)!
    lone.receive(readIndexReply({ context: earlier }))
    assert.deepEqual(lone.server.served, [])
    lone.receive(readIndexReply({ context }))
    assert.deepEqual(lone.server.served, [2])
  })

  it('is refused without a leader', () => {
    const lone = new Lone()
    assert.deepEqual([read(lone, 1), lone.server.refused], [undefined, [1]])
  })

  it('is refused after two heartbeats of lag, and so are later ones until the follower has caught up', () => {
    const lone = follower()
    lone.receive(readIndexReply({ context: read(lone, 1)!, index: 3, leaderCommit: 3 }))
    pass(lone, 2)
    assert.deepEqual(lone.server.refused, [])
    pass(lone, 1)
    assert.deepEqual([read(lone, 2), lone.server.refused], [undefined, [1, 2]])
    lone.receive(append({ entries: ENTRIES }))
    lone.receive(readIndexReply({ context: read(lone, 3)!, index: 3 }))
    assert.deepEqual(lone.server.served, [3])
  })

  it('is refused if the leader does not reply within an election timeout, and a late reply serves nothing', () => {
    const lone = follower()
    const context = read(lone, 1)!
    read(lone, 2)
    pass(lone, 10)
    assert.deepEqual(lone.server.refused, [])
    pass(lone, 1)
    assert.deepEqual(lone.server.refused, [1, 2])
    assert.notEqual(read(lone, 3), undefined)
    lone.receive(readIndexReply({ context }))
    assert.deepEqual(lone.server.served, [])
  })

  for (const [event, input] of [
    ['the link to the leader breaks', { type: 'linkLost', peer: 'n2' }],
    ['a new term begins', { type: 'message', message: heartbeat({ from: 'n3', term: 2 }) }],
  ] as const) {
    it(`is refused at any stage when ${event}`, () => {
      const lone = follower()
      lone.receive(readIndexReply({ context: read(lone, 1)!, index: 3 }))
      read(lone, 2)
      read(lone, 3)
      lone.server.step({ type: 'linkLost', peer: 'n3' })
      assert.deepEqual(lone.server.refused, [])
      lone.server.step(input)
      assert.deepEqual([lone.server.refused, lone.server.served], [[1, 2, 3], []])
    })
  }
})

describe('a leader that receives a read index request', () => {
  function leader(options?: LoneOptions): Lone {
    const lone = new Lone(options)
    lone.lead()
    lone.receive(appendReply({ matchIndex: 1 }), appendReply({ from: 'n3', matchIndex: 1 }))
    assert.equal(lone.view.commitIndex, 1)
    return lone
  }

  const reply = readIndexReply({ from: 'n1', to: 'n2', context: 7, index: 1, leaderCommit: 1 })

  it('needs no heartbeats if it forms a majority with the sender', () => {
    assert.deepEqual(leader().receive(readIndex({ context: 7 })), [reply])
  })

  it('needs a round for a learner, whose own reply does not count', () => {
    const lone = leader({ raft: { initialConfiguration: configurationOf(['n1', 'n2', 'n3'], ['n4']) } })
    assert.deepEqual(repliesIn(lone.receive(readIndex({ from: 'n4', context: 7 }))), [])
    assert.deepEqual(repliesIn(lone.receive(heartbeatReply({ from: 'n4', readContext: 1 }))), [])
    assert.deepEqual(repliesIn(lone.receive(heartbeatReply({ readContext: 1 }))), [{ ...reply, to: 'n4' }])
  })

  it('needs a round that started after the request in a cluster of five', () => {
    const lone = leader({ voters: FIVE })
    const confirm = (from: string, readContext: number) =>
      repliesIn(lone.receive(heartbeatReply({ from, readContext })))
    assert.deepEqual(
      repliesIn(lone.receive(readIndex({ context: 7 }), readIndex({ from: 'n3', context: 9 }))),
      [],
    )
    assert.deepEqual([confirm('n4', 1), confirm('n5', 1)], [[], [reply]])
    assert.deepEqual([confirm('n4', 2), confirm('n5', 2)], [[], [{ ...reply, to: 'n3', context: 9 }]])
  })

  for (const [who, options] of Object.entries({
    'one of five voters': { voters: FIVE },
    'a learner': { raft: { initialConfiguration: configurationOf(['n1', 'n2', 'n3'], ['n4']) } },
  })) {
    it(`replies to the newest pipelined request of each round from ${who}`, () => {
      const lone = leader(options)
      const request = (context: number) => readIndex({ from: 'n4', context })
      const confirm = (readContext: number): number[] => {
        const sent = lone.receive(...['n2', 'n3'].map((from) => heartbeatReply({ from, readContext })))
        return repliesIn(sent).map(({ context }) => context)
      }
      lone.receive(request(7), request(8), request(9))
      lone.server.step({ type: 'pipelineReads' })
      lone.receive(request(10))
      assert.deepEqual([1, 2, 3].map(confirm), [[7], [9], [10]])
    })
  }

  it('replies only after the first commit of its term', () => {
    const lone = new Lone({ log: [1] })
    lone.lead()
    const term = 2
    assert.deepEqual(lone.receive(readIndex({ term, context: 7 })), [])
    assert.deepEqual(repliesIn(lone.receive(heartbeatReply({ term }))), [])
    const sent = lone.receive(appendReply({ term, matchIndex: 2 }), heartbeatReply({ term, readContext: 1 }))
    assert.deepEqual(repliesIn(sent), [{ ...reply, term, index: 2, leaderCommit: 2 }])
  })

  it('covers the fast writes that it has promised, without reporting them as committed', () => {
    let promised = 0
    const firstEntry = () => ({ kind: EntryKind.NoOp, data: new Uint8Array(0) })
    const lone = leader({
      raft: { heldWrites: { held: () => [], newestPromised: () => promised, firstEntry } },
    })
    lone.server.propose(command('set a 1'), command('set b 1'))
    promised = 2
    assert.deepEqual(repliesIn(lone.receive(readIndex({ context: 7 }))), [{ ...reply, index: 2 }])
  })

  it('does not reply to a request from an older term', () => {
    assert.deepEqual(leader().receive(readIndex({ term: 0 })), [])
  })
})

describe('a commit index that arrives without entries', () => {
  for (const [how, tell] of Object.entries({
    'with a forwarded write': (lone: Lone, term: number, index: number): void =>
      void lone.server.step({ type: 'committed', term, index }),
    'with a read index': (lone: Lone, term: number, leaderCommit: number): void =>
      void lone.receive(readIndexReply({ term, leaderCommit })),
  })) {
    it(`${how} counts only as far as the log is known to match that of this term's leader`, () => {
      const lone = follower()
      lone.receive(append({ entries: ENTRIES }), heartbeat({ term: 2 }))
      tell(lone, 2, 3)
      assert.equal(lone.view.commitIndex, 0, 'what matched the last leader may not match this one')
      lone.receive(append({ term: 2, after: ENTRIES[0]! }))
      assert.equal(lone.view.commitIndex, 1)
      lone.receive(append({ term: 2, after: ENTRIES[0]!, entries: entriesOfTerms([1, 2, 2, 2]).slice(1) }))
      assert.deepEqual([lone.view.commitIndex, lone.terms], [3, [1, 2, 2, 2]])
      tell(lone, 1, 4)
      assert.equal(lone.view.commitIndex, 3, 'an older term')
    })
  }

  it('is ignored if it is from a later term, whose leader may have different entries', () => {
    const lone = follower()
    lone.receive(append({ entries: ENTRIES }))
    lone.server.step({ type: 'committed', term: 2, index: 3 })
    assert.equal(lone.view.commitIndex, 0)
  })
})

describe('one output for several inputs', () => {
  it('has one write, without the entries that a later input has replaced', () => {
    const lone = follower()
    const { server } = lone
    server.auto.persist = false
    const replacement = entriesOfTerms([1, 2])
    server.gather(() => {
      for (const message of [
        append({ entries: ENTRIES.slice(0, 2) }),
        append({ after: ENTRIES[1]!, entries: ENTRIES.slice(2) }),
        append({ from: 'n3', term: 2, after: ENTRIES[0]!, entries: replacement.slice(1) }),
      ])
        server.give({ type: 'message', message })
    })
    assert.deepEqual(
      server.pendingWrites.map(({ hardState, entries }) => [hardState?.currentTerm, entries]),
      [[2, replacement]],
    )
    assert.deepEqual(lone.sent(), [], 'acknowledgments wait for the disk')
    server.persist()
    assert.deepEqual(lone.sent().at(-1), appendReply({ from: 'n1', to: 'n3', term: 2, matchIndex: 2 }))
    assert.deepEqual([lone.view.persistedIndex, server.disk.entries], [2, replacement])
  })
})
