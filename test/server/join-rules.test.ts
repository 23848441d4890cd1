import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import {
  discoveryAction,
  type DiscoveryFacts,
  hasMajorityWithout,
  isInPlace,
  membershipAction,
  type MembershipAction,
  type MembershipFacts,
} from '../../src/server/join-rules.ts'

type Values<Facts> = { readonly [Name in keyof Facts]: readonly Facts[Name][] }

/** Unlike the branches of the code, rules have no order: every rule that matches must hold. */
interface Rule<Facts, Action> {
  /** A quotation from the manual or, where that is silent, the reason. */
  readonly source: string
  /** Alternatives. A fact that is left out may have any value. */
  readonly when: readonly Partial<Values<Facts>>[]
  readonly action: Action
}

const [YES, NO, EITHER] = [[true], [false], [true, false]]

const MANUAL = readFileSync(new URL('../../docs/members.md', import.meta.url), 'utf8').replace(/\s+/g, ' ')

function manual(quotation: string): string {
  assert.ok(MANUAL.includes(quotation), `docs/members.md no longer says: ${quotation}`)
  return quotation
}

function combinationsOf<Facts>(values: Values<Facts>): Facts[] {
  let all: object[] = [{}]
  for (const name in values)
    all = all.flatMap((facts) => values[name].map((value) => ({ ...facts, [name]: value })))
  return all as Facts[]
}

function assertRules<Facts, Action>(
  decide: (facts: Facts) => Action,
  values: Values<Facts>,
  rules: readonly Rule<Facts, Action>[],
): void {
  const uncovered = new Set(combinationsOf(values).map((facts) => JSON.stringify(facts)))
  for (const { source, when, action } of rules) {
    for (const facts of when.flatMap((some) => combinationsOf<Facts>({ ...values, ...some }))) {
      assert.deepEqual(decide(facts), action, `${source}: ${JSON.stringify(facts)}`)
      uncovered.delete(JSON.stringify(facts))
    }
  }
  assert.deepEqual([...uncovered], [], 'some combinations have no rule')
}

const DISCOVERY: Values<DiscoveryFacts> = {
  directory: ['new', 'founding', 'joining'],
  isFounder: EITHER,
  bootstrap: EITHER,
  foundsOrJoins: EITHER,
  clusterMayExist: EITHER,
  failure: ['transient', 'overdue', 'permanent'],
  isStopped: EITHER,
}

const MUST_NOT_FOUND: readonly Partial<Values<DiscoveryFacts>>[] = [
  { clusterMayExist: YES },
  { directory: ['joining'] },
  { directory: ['new'], isFounder: NO },
  { directory: ['new'], bootstrap: NO },
]

const DISCOVERY_RULES: readonly Rule<DiscoveryFacts, ReturnType<typeof discoveryAction>>[] = [
  {
    source: manual('the founders create the cluster once all of them are present'),
    when: [
      { directory: ['new'], isFounder: YES, bootstrap: YES, clusterMayExist: NO, isStopped: NO },
      { directory: ['founding'], clusterMayExist: NO, isStopped: NO },
    ],
    action: 'found',
  },
  {
    source: manual('It waits, with its ports closed'),
    when: MUST_NOT_FOUND.map((node) => ({ ...node, foundsOrJoins: YES, isStopped: NO })),
    action: 'wait',
  },
  {
    source: 'The cluster may be electing a leader',
    when: MUST_NOT_FOUND.map((node) => ({ ...node, failure: ['transient'], isStopped: NO })),
    action: 'wait',
  },
  {
    source: 'An operator who adds a node must learn of a wrong address',
    when: MUST_NOT_FOUND.map((node) => ({ ...node, foundsOrJoins: NO, failure: ['overdue', 'permanent'] })),
    action: 'give up',
  },
  { source: 'A stopped node creates nothing', when: [{ isStopped: YES }], action: 'give up' },
]

const MEMBERSHIP: Values<MembershipFacts> = {
  selfRepair: EITHER,
  foundsOrJoins: EITHER,
  directory: ['founding', 'joining', 'used'],
  cluster: ['same', 'stale', 'other lineage', 'other id'],
  isConnected: EITHER,
  hasLeader: EITHER,
  isNew: EITHER,
}

/** The nodes whose directories belong to the leader's cluster as they are. */
const BELONGS: readonly Partial<Values<MembershipFacts>>[] = [
  { cluster: ['same'], directory: ['joining', 'used'] },
  { cluster: ['same'], foundsOrJoins: NO },
]

const MEMBERSHIP_RULES: readonly Rule<MembershipFacts, MembershipAction>[] = [
  {
    source: manual('is empty, and a cluster answers | It joins'),
    when: [
      { foundsOrJoins: YES, directory: ['founding'], isConnected: NO },
      { foundsOrJoins: YES, directory: ['founding', 'joining'], cluster: ['other id'] },
    ],
    action: { type: 'restart', afterTimeouts: 0 },
  },
  {
    source: 'A founder that the leader has accepted is about to receive its first entry',
    when: [
      {
        foundsOrJoins: YES,
        directory: ['founding'],
        isConnected: YES,
        cluster: ['same', 'stale', 'other lineage'],
      },
    ],
    action: { type: 'restart', afterTimeouts: 5 },
  },
  {
    source: manual('If its id belongs to a member, it replaces that member'),
    when: BELONGS.map((node) => ({ ...node, selfRepair: YES, hasLeader: NO })),
    action: { type: 'request', change: 'join' },
  },
  {
    source: manual('was removed | It rejoins'),
    when: BELONGS.map((node) => ({ ...node, selfRepair: YES, isConnected: NO })),
    action: { type: 'request', change: 'join' },
  },
  {
    source: manual('empty nodes still found or join the cluster this way, but replace no member'),
    when: BELONGS.map((node) => ({ ...node, selfRepair: NO, isNew: YES })),
    action: { type: 'request', change: 'learner' },
  },
  {
    source: 'Without self-repair, a removed node stays removed',
    when: BELONGS.map((node) => ({ ...node, selfRepair: NO, isNew: NO })),
    action: { type: 'stay' },
  },
  {
    source: 'A healthy member needs no repair',
    when: BELONGS.map((node) => ({ ...node, selfRepair: YES, isConnected: YES, hasLeader: YES })),
    action: { type: 'stay' },
  },
  {
    source: manual('Data from another cluster'),
    when: [
      { cluster: ['other id', 'other lineage'], directory: ['used'] },
      { cluster: ['other id', 'other lineage'], foundsOrJoins: NO },
      { cluster: ['other lineage'], directory: ['joining'] },
    ],
    action: { type: 'refuse', cause: 'other cluster' },
  },
  {
    source: manual('the node may hold the only copy of acknowledged writes'),
    when: BELONGS.map((node) => ({ ...node, cluster: ['stale'] })),
    action: { type: 'refuse', cause: 'stale leader' },
  },
]

describe('the rules for joining', () => {
  it('follow the manual in every case in which no leader responds', () => {
    assertRules(discoveryAction, DISCOVERY, DISCOVERY_RULES)
  })

  it('follow the manual in every case in which a leader responds', () => {
    assertRules(membershipAction, MEMBERSHIP, MEMBERSHIP_RULES)
  })

  it('let a node set its data aside only if the other voters can keep a leader', () => {
    const states = ['voter', 'absent voter', 'learner', 'absent learner']
    const quorumBySize = [1, 1, 2, 2, 3, 3]
    for (const cluster of combinationsOf({ n1: states, n2: states, n3: states, n4: states, n5: states })) {
      const members = Object.entries(cluster).map(([id, state]) => ({
        id,
        voter: state.endsWith('voter'),
        connected: !state.startsWith('absent'),
      }))
      const votes = Object.values(cluster)
        .slice(1)
        .filter((state) => state === 'voter').length
      const quorum = quorumBySize[members.filter(({ voter }) => voter).length]!
      assert.equal(hasMajorityWithout('n1', members), votes >= quorum, JSON.stringify(cluster))
    }
  })

  it('count a node as in place if it has a leader and at least the role that it asked for', () => {
    const all = combinationsOf({
      hasLeader: EITHER,
      role: ['voter', 'learner', undefined] as const,
      joinAs: ['voter', 'learner'] as const,
    })
    assert.deepEqual(
      all.filter((facts) => isInPlace(facts, facts.joinAs)),
      [
        { hasLeader: true, role: 'voter', joinAs: 'voter' },
        { hasLeader: true, role: 'voter', joinAs: 'learner' },
        { hasLeader: true, role: 'learner', joinAs: 'learner' },
      ],
    )
  })
})
