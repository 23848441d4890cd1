import { type Edit, type Mutant, simulation, tests } from '../mutant.ts'

const OWN_ENTRIES = 'src/replica/writes/own-entries.ts'
const GUARD = 'src/replica/request-guard.ts'
const LEVELS = 'src/replica/peers/feature-levels.ts'

const FIRST_ELECTIONS = simulation(3, 20, ['first-elections'])
const STAGED = tests('campaigns/sim/floor')

function mutant(name: string, mistake: string, edit: Edit, caughtBy = FIRST_ELECTIONS): Mutant {
  return { name: `floor-${name}`, mistake, edits: [edit], caughtBy }
}

/** Bugs that let a cluster run below the oldest feature level. */
export const FLOOR: readonly Mutant[] = [
  mutant(
    'raised-after-first-commit',
    'A leader raises the level only once it has applied an entry of its term',
    {
      file: OWN_ENTRIES,
      find: `role === 'leader' && featureLevel < OLDEST_LEVEL`,
      replace: `role === 'leader' && applied.term === term && featureLevel < OLDEST_LEVEL`,
    },
  ),
  mutant(
    'raised-once-per-process',
    'A leader that is elected again relies on an entry that may have been lost',
    {
      file: OWN_ENTRIES,
      find: `raised.term === term ? raised.level : 0`,
      replace: `raised.level`,
    },
    tests('replica/writes/own-entries'),
  ),
  mutant('after-the-identity', "The cluster's identity is applied at the old level", {
    file: OWN_ENTRIES,
    find: `entries.push(...identify(term))`,
    replace: `entries.unshift(...identify(term))`,
  }),
  mutant('waits-for-all-members', 'The level stays low while a member is down', {
    file: LEVELS,
    find: `Math.max(OLDEST_LEVEL, Math.min(this.own, ...levels))`,
    replace: `Math.min(this.own, ...levels)`,
  }),
  mutant(
    'overtaken-by-queued-write',
    'A write waits at a successor, and precedes the entry that raises the level',
    {
      file: GUARD,
      find: `    if (role !== 'leader' && !levels.allows(OLDEST_LEVEL)) return notApplied()\n`,
      replace: ``,
    },
  ),
  mutant(
    'refuses-first-writes',
    'The leader of a new cluster refuses writes until it has applied the level',
    {
      file: GUARD,
      find: `role !== 'leader' && !levels.allows(OLDEST_LEVEL)`,
      replace: `!levels.allows(OLDEST_LEVEL)`,
    },
    STAGED,
  ),
  mutant(
    'admits-lower-peer',
    'A new cluster admits a peer that cannot apply its first entries',
    {
      file: LEVELS,
      find: `if (supported < OLDEST_LEVEL)`,
      replace: `if (supported < Math.min(featureLevel, OLDEST_LEVEL))`,
    },
    STAGED,
  ),
  mutant(
    'held-level-not-announced',
    'A node ignores --max-feature-level, so its peers take it for one without',
    {
      file: 'src/replica/wiring/parts.ts',
      find: 'heldLevel: config.maxFeatureLevel || undefined',
      replace: 'heldLevel: undefined',
    },
    STAGED,
  ),
]
