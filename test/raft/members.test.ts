import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import {
  nextConfiguration,
  configurationOf,
  type Configuration,
  type Contact,
  type MemberChange,
  type IndexedConfiguration,
  type Refusal,
} from '../../src/raft/configuration.ts'
import { EntryKind, LOG_START, type LogEntry, type LogPosition } from '../../src/raft/types.ts'
import { configurationCodec } from '../../src/wire/log/configuration.ts'
import { sealEntries } from '../../src/wire/log/entry.ts'
import { entriesOfTerms } from './support/entries.ts'
import { Lone } from './support/lone.ts'
import { append, appendReply } from './support/messages.ts'

function contact(incarnation: number): Contact {
  return { incarnation, peerAddress: `host${incarnation}:1`, clientAddress: '' }
}

function configurationEntry(after: LogPosition, configuration: Configuration): LogEntry {
  const data = configurationCodec.encode(configuration)
  return sealEntries(after, 1, [{ kind: EntryKind.Configuration, data }])[0]!
}

/** Changes the members, and has n2 and n3 acknowledge it. */
function change(lone: Lone, ...changes: MemberChange[]): void {
  const { reconfigured } = lone.server.step({ type: 'reconfigure', changes })
  assert.equal(typeof reconfigured, 'number', `${JSON.stringify(reconfigured)}`)
  for (const from of ['n2', 'n3']) lone.receive(appendReply({ from, matchIndex: lone.view.lastIndex }))
}

function activeConfiguration(lone: Lone): IndexedConfiguration {
  return lone.view.configurations.at(-1)!
}

function leading(): Lone {
  const lone = new Lone()
  lone.lead()
  lone.receive(appendReply({ matchIndex: 1 }))
  return lone
}

describe('a member whose disk was replaced', () => {
  it("must become a learner first, since as a voter it would break the old disk's promises", () => {
    const contacts = new Map([['n3', contact(3)]])
    const configuration = configurationOf(['n1', 'n2', 'n3'], [], contacts)
    const asVoter = nextConfiguration(configuration, [{ type: 'voter', id: 'n3', contact: contact(4) }])
    assert.match((asVoter as Refusal).reason, /n3 has a new disk/)
    const jointly: MemberChange[] = [
      { type: 'learner', id: 'n3', contact: contact(4) },
      { type: 'voter', id: 'n4' },
    ]
    assert.match((nextConfiguration(configuration, jointly) as Refusal).reason, /n3 has a new disk/)
    const asLearner = nextConfiguration(configuration, jointly.slice(0, 1)) as Configuration
    assert.deepEqual([asLearner.voters, asLearner.learners], [['n1', 'n2'], ['n3']])
    const promoted = nextConfiguration(asLearner, [{ type: 'voter', id: 'n3' }]) as Configuration
    assert.deepEqual(promoted.voters, ['n1', 'n2', 'n3'])
    assert.equal(promoted.contacts.get('n3')?.incarnation, 4)
  })

  it("starts over: the old disk's acknowledgments do not count", () => {
    const lone = leading()
    lone.receive(appendReply({ from: 'n3', matchIndex: 1 }))
    change(lone, { type: 'update', id: 'n3', contact: contact(3) })
    const matchIndex = (): number => lone.view.followers.find(({ id }) => id === 'n3')!.matchIndex
    assert.equal(matchIndex(), 2)
    lone.server.step({ type: 'reconfigure', changes: [{ type: 'learner', id: 'n3', contact: contact(4) }] })
    assert.equal(matchIndex(), 0)
  })

  it('keeps its progress if only its address changes', () => {
    const lone = leading()
    change(lone, { type: 'update', id: 'n3', contact: contact(3) })
    const moved = { ...contact(3), peerAddress: 'elsewhere:1' }
    lone.server.step({ type: 'reconfigure', changes: [{ type: 'update', id: 'n3', contact: moved }] })
    assert.equal(lone.view.followers.find(({ id }) => id === 'n3')!.matchIndex, 2)
    assert.deepEqual(activeConfiguration(lone).configuration.contacts.get('n3'), moved)
  })
})

describe('the configuration outlives its entry', () => {
  it('when the log is trimmed', () => {
    const lone = leading()
    change(lone, { type: 'remove', id: 'n3' })
    lone.server.propose({ kind: EntryKind.NoOp, data: Buffer.alloc(0) })
    lone.receive(appendReply({ matchIndex: 3 }))
    lone.server.checkpoint()
    lone.server.compact()
    assert.equal(lone.view.firstIndex, 4)
    assert.deepEqual(activeConfiguration(lone), { index: 2, configuration: configurationOf(['n1', 'n2']) })
  })
})

describe('a snapshot', () => {
  const older = configurationOf(['n1', 'n2', 'n3', 'n4'])
  const newer = configurationOf(['n1', 'n2', 'n3'])
  const first = configurationEntry(LOG_START, older)
  const [second] = entriesOfTerms([1], first)
  const third = configurationEntry(second!, newer)
  const entries = [first, second!]
  const checkpoint = { applied: 2, values: new Map([['k2', 't1']]) }
  const snapshot = { from: 'n2', term: 1, position: second!, checkpoint, entries }

  it('provides its configuration if the log is discarded', () => {
    const lone = new Lone({ term: 1 })
    lone.server.receiveSnapshot(snapshot)
    assert.deepEqual(activeConfiguration(lone), { index: 1, configuration: older })
  })

  it('does not revive an old configuration if the log continues after it', () => {
    const lone = new Lone({ term: 1 })
    lone.receive(append({ entries: [...entries, third] }))
    lone.server.receiveSnapshot(snapshot)
    assert.equal(lone.view.firstIndex, 3)
    assert.deepEqual(activeConfiguration(lone), { index: 3, configuration: newer })
  })

  it('does not revive one if the snapshot is not needed', () => {
    const lone = new Lone({ term: 1 })
    lone.receive(append({ entries: [...entries, third], leaderCommit: 3 }))
    lone.server.receiveSnapshot(snapshot)
    assert.equal(lone.view.firstIndex, 1)
    assert.deepEqual(activeConfiguration(lone), { index: 3, configuration: newer })
  })
})

describe('the data of a configuration entry', () => {
  it('contains the whole configuration', () => {
    const configuration: Configuration = {
      voters: ['n1', 'n2'],
      outgoing: ['n2', 'n3'],
      learners: ['n4'],
      learnersNext: ['n3'],
      autoLeave: true,
      contacts: new Map([
        ['n1', { incarnation: 2 ** 52 - 1, peerAddress: 'a:1', clientAddress: 'a:2' }],
        ['n4', contact(4)],
      ]),
    }
    assert.deepEqual(configurationCodec.decode(configurationCodec.encode(configuration)), configuration)
  })
})
