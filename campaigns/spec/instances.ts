import type { Instance } from './search.ts'

const THREE: Instance = { nodes: 3, terms: 2, slots: 2, writes: 1 }
const FOUR: Instance = { ...THREE, nodes: 4 }
const READS: Instance = { ...THREE, with: ['read'] }
const TWO_READS: Instance = { ...READS, reads: 2 }

/** Searched exhaustively. */
export const SMALL: Readonly<Record<string, Instance>> = {
  'two writes': { ...THREE, slots: 3, writes: 2 },
  'three terms': { ...THREE, terms: 3, with: ['keep', 'install'] },
  sessions: { ...THREE, slots: 3, with: ['endSession', 'keep', 'install'] },
  reads: TWO_READS,
  'four voters': FOUR,
  'five voters': { ...THREE, nodes: 5 },
  'remove a voter': { ...THREE, slots: 3, changes: ['01'] },
  'add a voter': { ...THREE, founders: 2, slots: 3, changes: ['012'] },
  'replace a disk': { ...THREE, founders: 2, slots: 4, changes: ['02'] },
}

/** Searched at random. */
export const LARGE: Instance = {
  ...{ nodes: 5, founders: 4, terms: 4, slots: 4, writes: 3, changes: ['012', '0124', '01234', '123'] },
  with: ['read', 'keep', 'install', 'endSession'],
}

/** For each rule, an instance that violates an invariant without it. */
export const VARIANTS: Readonly<Record<string, Instance>> = {
  FAST_QUORUM: THREE,
  THRESHOLD_AT_MOST: THREE,
  THRESHOLD_AT_LEAST: { ...THREE, writes: 2 },
  EXACT_MAJORITY: { ...FOUR, slots: 1, writes: 2, after: [0, 1, 2, 3].map((n) => ['keep', n, n % 2]) },
  ONE_WRITE_PER_KEY: { ...THREE, writes: 2 },
  LEADER_HOLDS: { ...FOUR, terms: 1, with: ['read'] },
  LEADER_DISK: THREE,
  LIVE_SESSION: { ...THREE, with: ['endSession'] },
  SAME_TERM: READS,
  SAME_CONFIGURATION: {
    ...FOUR,
    slots: 3,
    after: [
      ['reconfigure', 1, 0b0111, 0],
      ['store', 1, 1, 4],
      ['store', 2, 1, 4],
      ['commit', 4],
    ],
  },
  STABLE_MEMBERS: { ...FOUR, founders: 3, slots: 3, after: [['reconfigure', 1, 0b1011, 0b0111]] },
  NO_COPY_AFTER_VOTE: THREE,
  HOLD_AFTER_RECOVERY: {
    ...FOUR,
    terms: 3,
    writes: 2,
    after: [
      ['campaign', 1, 2],
      ['vote', 2, 1],
      ['vote', 3, 1],
      ['win', 1],
      ['append', 2, 0],
      ['store', 1, 2, 5],
      ['hold', 2, 2, 0],
      ['hold', 3, 2, 0],
      ['promise', 5, 0],
      ['append', 1, 1],
      ['store', 0, 1, 3],
      ['campaign', 0, 3],
    ],
  },
  DROP_WHEN_APPLIED: THREE,
  READ_AFTER_RECOVERY: READS,
  READ_COVERS_HELD: READS,
  READ_CONFIRMED: READS,
  READ_IN_ORDER: TWO_READS,
  NEW_DISK_IS_NEW_NODE: THREE,
}
