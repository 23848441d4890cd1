import { type Catcher, type Mutant, recovery, tests } from '../mutant.ts'

const ARCHIVER = tests('backup/archive/wrong-clock')
const READER = tests('backup/archive/times')
const PEERS = tests('replica/lifecycle/peer-clocks')
const TOKENS = tests('requests/tokens/wrong-clock')

function mutant(name: string, mistake: string, [file, find, replace]: string[], caughtBy: Catcher): Mutant {
  return {
    name: `clock-${name}`,
    mistake,
    edits: [{ file: file!, find: find!, replace: replace! }],
    caughtBy,
  }
}

/** Bugs that let a wall clock that is wrong for a few seconds, or on one node, do lasting harm. */
export const CLOCKS: readonly Mutant[] = [
  mutant(
    'ahead-deletes-restore-points',
    'A clock that is a year ahead for a few seconds deletes the restore points',
    [
      'src/backup/archive/retention.ts',
      `Math.max(earliestMs, isMature`,
      `Math.max(earliestMs, nowMs, isMature`,
    ],
    recovery(),
  ),
  mutant(
    'of-one-node-deletes-restore-points',
    'A leader whose clock is steadily ahead deletes the restore points',
    ['src/backup/archive/retention.ts', `oldestNeededAt(majorityMs)`, `oldestNeededAt(nowMs)`],
    recovery(),
  ),
  mutant(
    'of-one-node-stops-retention',
    'The bases of a leader whose clock is steadily ahead are kept until their dates have passed',
    ['src/backup/archive/retention.ts', `this.#first.get(name) ?? now`, `now`],
    ARCHIVER,
  ),
  mutant(
    'of-one-node-drops-revocations',
    'A leader whose clock is steadily ahead drops revocations and retired keys',
    ['src/requests/tokens/change-time.ts', ` || ms > bounds.majorityMs`, ``],
    TOKENS,
  ),
  mutant(
    'of-silent-peer-agrees',
    'A peer that is down, or has not replied to a new leader yet, confirms its clock',
    [
      'src/replica/lifecycle/peer-clocks.ts',
      `id === members.self ? nowMs`,
      `id === members.self || !this.#followers.has(id) ? nowMs`,
    ],
    PEERS,
  ),
  mutant(
    'believed-at-start',
    'A node that boots with a wrong clock believes it',
    ['src/common/clock-witness.ts', `first < 0 ? 0 : Math.min(...lowerBounds)`, `Math.min(...lowerBounds)`],
    ARCHIVER,
  ),
  mutant(
    'never-believed-after-restarts',
    'Retention never resumes on nodes that restart often',
    ['src/backup/archive/retention.ts', `notice.ageMs >= waitMs`, `notice.ageMs >= Infinity * waitMs`],
    ARCHIVER,
  ),
  mutant(
    'ahead-stops-bases',
    'A base from the future holds up all later ones',
    ['src/backup/archive/maintenance.ts', `Math.abs(nowMs - base.timeMs)`, `nowMs - base.timeMs`],
    recovery(),
  ),
  mutant(
    'behind-hides-lag',
    'An archive that hangs looks healthy after the clock was set back',
    [
      'src/backup/archive/writer/archiver.ts',
      `state === 'jumped' || timeMs > nowMs`,
      `state === undefined || timeMs === Infinity`,
    ],
    ARCHIVER,
  ),
  mutant(
    'decides-for-later-times',
    'A restore to a time stops at the first change that a wrong clock dated later',
    ['src/common/time-order.ts', `  return ratings\n`, `  return ratings.fill('sound')\n`],
    recovery(),
  ),
  mutant(
    'doubt-is-silent',
    'A restore to a time at which the clock was wrong gives no warning',
    [
      'src/backup/archive/reader/cut.ts',
      `const disputed = candidates.slice(earlier + 1)`,
      `const disputed = candidates.slice(earlier, 0)`,
    ],
    READER,
  ),
  mutant(
    'ahead-drops-revocations',
    'A clock that is ahead drops revocations and retired keys, so a revoked token works again',
    ['src/requests/tokens/change-time.ts', `ms > bounds.earliestMs`, `ms > bounds.nowMs`],
    TOKENS,
  ),
  mutant(
    'behind-shortens-revocation',
    'A revocation by a clock that is behind ends before its token',
    [
      'src/requests/tokens/changes.ts',
      `Math.max(token.expiresAtMs, sharedMs)`,
      `Math.max(Math.min(token.expiresAtMs, nowMs + MAX_TOKEN_TTL_MS), sharedMs)`,
    ],
    TOKENS,
  ),
]
