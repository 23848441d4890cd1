import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { OLDEST_LEVEL } from '../../../src/kv/feature-level.ts'
import { Lineage } from '../../../src/kv/history/lineage.ts'
import { configurationOf } from '../../../src/raft/configuration.ts'
import { RULE_NAMES, type RuleName } from '../../../src/replica/peers/admission.ts'
import type { Peer } from '../../../src/transport/transport.ts'
import { ELECTION_MS, Fixture, n2, NEXT_LEVEL, PROMISE, starts } from '../support/peers-of-n1.ts'

const [OWN, OTHER] = [1, 2].map((byte) => new Lineage([], Buffer.alloc(16, byte))) as [Lineage, Lineage]

const FOUNDED = { index: 0, configuration: configurationOf(['n1', 'n2', 'n3']) }
const DISK_8 = new Map([['n2', { incarnation: 8, peerAddress: 'n2:1', clientAddress: '' }]])
/** The two steps by which disk 8 takes the place of n2's disk. */
const REPLACED = { index: 5, configuration: configurationOf(['n1', 'n3'], ['n2'], DISK_8) }
const PROMOTED = { index: 6, configuration: configurationOf(['n1', 'n2', 'n3'], [], DISK_8) }

/** What may be true of n1. */
const FACTS = {
  'has an identity': (n1) => void (n1.machine.lineage = OWN),
  'is at the next level': (n1) => n1.applyLevel(NEXT_LEVEL),
  'is empty': (n1) => void (n1.isNew = true),
  'has --join': (n1) => void (n1.canJoin = true),
  'was restored': (n1) => void (n1.identity = { restored: true }),
  'has not voted since': (n1) => void (n1.isJustRestored = true),
  leads: (n1) => n1.peers.leaderChanged('n1'),
  'remembers disk 7': (n1) => void n1.incarnations.set('n2', 7),
  'has seen disk 7 take part': (n1) => n1.meet(starts(1, 2)),
  'has appended disk 8': (n1) => n1.members.changed([FOUNDED, REPLACED]),
  'has committed disk 8': (n1) => n1.members.changed([REPLACED]),
  'has appended the vote of disk 8': (n1) => n1.members.changed([FOUNDED, REPLACED, PROMOTED]),
} satisfies Record<string, (n1: Fixture) => unknown>

type Fact = keyof typeof FACTS
type Outcome = 'admit' | 'ignore' | 'refuse'

/** These are settled when n1 starts. */
const AT_START: readonly Fact[] = ['is empty', 'has --join', 'was restored']

async function n1That(facts: readonly Fact[]): Promise<Fixture> {
  const n1 = new Fixture()
  for (const fact of facts) if (AT_START.includes(fact)) await FACTS[fact](n1)
  await n1.restart()
  await n1.clock.advance(ELECTION_MS)
  for (const fact of facts) if (!AT_START.includes(fact)) await FACTS[fact](n1)
  // An empty node takes no part until it has met the other founders.
  n1.peers.connected({ ...n2(3), id: 'n3' })
  return n1
}

async function counts({ clock, peers }: Fixture): Promise<boolean> {
  let isDelivered = false
  peers.receive('n2', PROMISE, 0, () => (isDelivered = true))
  await clock.settle()
  return isDelivered
}

async function handshake(n1: Fixture, hello: Peer): Promise<Outcome> {
  if (await n1.peers.admit(hello)) return 'refuse'
  n1.peers.connected(hello)
  return (await counts(n1)) ? 'admit' : 'ignore'
}

/** A rule, the facts, how n2's Hello differs from that of disk 7, and the outcome if the rule applies or just does not. */
// prettier-ignore
const ROWS: readonly (readonly [RuleName, readonly Fact[], Partial<Peer>, Outcome])[] = [
  ['otherLineage', ['has an identity'], { lineage: OTHER.encoded }, 'refuse'],
  ['otherLineage', ['has an identity'], { lineage: OWN.encoded }, 'admit'],
  ['otherLineage', [], { lineage: OTHER.encoded }, 'admit'],

  ['retiredDisk', ['has an identity', 'has appended the vote of disk 8'], { lineage: OWN.encoded }, 'refuse'],
  ['retiredDisk', ['has an identity', 'has appended the vote of disk 8'], { lineage: OWN.encoded, incarnation: 8 }, 'admit'],
  ['retiredDisk', ['has an identity', 'has appended the vote of disk 8'], { lineage: OWN.encoded, joined: true, recordedAt: 9 }, 'admit'],

  ['levelTooLow', ['is at the next level'], { featureLevel: OLDEST_LEVEL }, 'refuse'],
  ['levelTooLow', ['is at the next level'], {}, 'admit'],
  ['levelTooLow', [], { featureLevel: OLDEST_LEVEL }, 'admit'],
  ['levelTooLow', [], { featureLevel: OLDEST_LEVEL - 1 }, 'refuse'],
  ['levelTooLow', ['is empty'], { featureLevel: OLDEST_LEVEL - 1, isNew: true }, 'refuse'],

  ['lacksRestoredData', ['was restored', 'has not voted since'], { isNew: true }, 'refuse'],
  ['lacksRestoredData', ['was restored', 'has not voted since'], { restored: true }, 'admit'],
  ['lacksRestoredData', ['was restored'], { isNew: true }, 'admit'],

  ['bothUnused', ['is empty', 'has --join', 'remembers disk 7'], { incarnation: 8, isNew: true }, 'admit'],
  ['bothUnused', ['is empty', 'has --join', 'remembers disk 7'], { incarnation: 8 }, 'refuse'],
  ['bothUnused', ['is empty', 'remembers disk 7'], { incarnation: 8, isNew: true }, 'refuse'],
  ['bothUnused', ['has --join', 'remembers disk 7'], { incarnation: 8, isNew: true }, 'refuse'],

  ['restoredLate', ['remembers disk 7'], { incarnation: 8, restored: true }, 'admit'],
  ['restoredLate', ['has seen disk 7 take part'], { incarnation: 8, restored: true }, 'refuse'],
  ['restoredLate', ['was restored', 'remembers disk 7'], { incarnation: 8, restored: true }, 'refuse'],

  ['posesAsFounder', [], { joined: true }, 'refuse'],
  ['posesAsFounder', [], { joined: true, recordedAt: 9 }, 'admit'],
  ['posesAsFounder', ['has committed disk 8'], { incarnation: 8, joined: true }, 'admit'],

  ['otherDisk', ['remembers disk 7'], { incarnation: 8 }, 'refuse'],
  ['otherDisk', ['remembers disk 7'], {}, 'admit'],
  ['otherDisk', ['remembers disk 7'], { incarnation: 8, recordedAt: 5 }, 'admit'],
  ['otherDisk', ['remembers disk 7', 'has appended disk 8'], { incarnation: 8 }, 'refuse'],
  ['otherDisk', ['remembers disk 7', 'has appended disk 8'], { incarnation: 8, recordedAt: 5 }, 'admit'],
  ['otherDisk', ['remembers disk 7', 'has appended the vote of disk 8'], { incarnation: 8 }, 'admit'],
  ['otherDisk', ['remembers disk 7', 'has committed disk 8'], { incarnation: 8 }, 'admit'],
  ['otherDisk', ['remembers disk 7', 'has committed disk 8'], {}, 'refuse'],

  ['supersededDisk', ['remembers disk 7', 'has appended disk 8', 'leads'], {}, 'ignore'],
  ['supersededDisk', ['remembers disk 7', 'has appended disk 8'], {}, 'admit'],
  ['supersededDisk', ['remembers disk 7', 'leads'], {}, 'admit'],
]

describe('the handshake of n2', () => {
  for (const [rule, facts, changes, outcome] of ROWS) {
    const hello = Object.keys(changes).join(', ') || 'nothing'
    it(`${rule}: ${outcome} if n1 ${facts.join(', ') || 'knows nothing'}, and its Hello differs in ${hello}`, async () => {
      const n1 = await n1That(facts)
      const peer = { ...n2(7), ...changes }
      const admission = n1.peers.admissionOf(peer)
      assert.equal(await handshake(n1, peer), outcome)
      assert.equal(admission.type, outcome)
      const admits = rule === 'bothUnused' || rule === 'restoredLate'
      assert.equal(admission.rule === rule, (outcome === 'admit') === admits, `decided by ${admission.rule}`)
    })
  }

  it('has, for every rule, a row that admits and one that does not', () => {
    for (const name of RULE_NAMES) {
      const rows = ROWS.filter(([rule]) => rule === name)
      assert.equal(new Set(rows.map(([, , , outcome]) => outcome === 'admit')).size, 2, name)
    }
  })

  it('is refused for an older copy of the right disk, but not for the starts of an earlier disk', async () => {
    const n1 = await n1That(['has seen disk 7 take part'])
    assert.equal((await n1.peers.admit(n2(7, starts(1))))?.verdict, 'olderCopy')
    FACTS['has committed disk 8'](n1)
    assert.equal(await handshake(n1, n2(8, starts(1))), 'admit')
  })
})

describe('a connected peer is treated like a new one', () => {
  for (const [rule, changes, facts] of [
    ['levelTooLow', { featureLevel: OLDEST_LEVEL }, ['is at the next level']],
    ['otherDisk', {}, ['has committed disk 8']],
    ['supersededDisk', {}, ['leads', 'has appended disk 8']],
    ['supersededDisk', {}, ['has appended disk 8', 'leads']],
  ] as const)
    it(`${rule}: once n1 ${facts.join(' and ')}`, async () => {
      const hello = { ...n2(7), ...changes }
      const n1 = await n1That([])
      assert.equal(await handshake(n1, hello), 'admit')
      for (const fact of facts) FACTS[fact](n1)
      assert.equal(await counts(n1), false)
      assert.deepEqual(n1.reconnected, rule === 'levelTooLow' ? ['n2'] : [])
      const other = await n1That(['remembers disk 7', ...facts])
      assert.equal(other.peers.admissionOf(hello).rule, rule)
      assert.notEqual(await handshake(other, hello), 'admit')
    })

  for (const [name, undo] of [
    ['the replacement is lost', (n1: Fixture) => n1.members.changed([FOUNDED])],
    ['n1 no longer leads', (n1: Fixture) => n1.peers.leaderChanged('n3')],
  ] as const)
    it(`supersededDisk: and counts again once ${name}`, async () => {
      const n1 = await n1That(['remembers disk 7', 'has appended disk 8', 'leads'])
      assert.equal(await handshake(n1, n2(7)), 'ignore')
      undo(n1)
      assert.equal(await counts(n1), true)
      assert.deepEqual(n1.reconnected, [])
    })
})
