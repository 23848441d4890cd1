import { type Catcher, type Mutant, swarm, tests } from '../mutant.ts'

const TRACKER = 'src/requests/outcome-tracker.ts'
const FENCES = 'src/replica/writes/fences.ts'
const ROUTER = 'src/requests/router.ts'

// For bugs that the swarm needs many seeds to find.
const STAGED = tests('campaigns/sim/resends')
const ORIGIN_TESTS = tests('requests/resend')

function mutant(
  name: string,
  mistake: string,
  edits: Mutant['edits'],
  caughtBy: Catcher = swarm('sessionless-writes'),
): Mutant {
  return { name: `resend-${name}`, mistake, edits, caughtBy }
}

/** Bugs in resending writes that have no session. */
export const RESENDS: readonly Mutant[] = [
  mutant(
    'term-unchecked',
    'A reelected leader appends a write that was tagged for its earlier term',
    [{ file: FENCES, find: `term === tag.term`, replace: `term >= tag.term` }],
    STAGED,
  ),
  mutant(
    'fence-not-recorded',
    'The leader appends a write that arrives after its fence',
    [
      {
        file: 'src/replica/driver.ts',
        find: `this.#fences.add(tag)\n    this.#withdrawFenced()`,
        replace: `this.#fences.add(tag)\n    this.#withdrawFenced()\n    this.#fences.clear()`,
      },
    ],
    STAGED,
  ),
  mutant(
    'queue-not-withdrawn',
    "A fence leaves the write in the leader's queue",
    [
      {
        file: 'src/replica/driver.ts',
        find: `this.#fences.add(tag)\n    this.#withdrawFenced()`,
        replace: `this.#fences.add(tag)`,
      },
    ],
    STAGED,
  ),
  mutant(
    'fence-not-awaited',
    "A node resends before it has applied up to the fence's index",
    [
      {
        file: TRACKER,
        find: `this.#fence.index > this.#seenIndex`,
        replace: `this.#fence.index === Infinity`,
      },
    ],
    ORIGIN_TESTS,
  ),
  mutant(
    'snapshot-ignored',
    'A node resends a write whose entry it skipped with a snapshot',
    [{ file: TRACKER, find: `attempt.isTraceable = false`, replace: `attempt.isTraceable &&= true` }],
    ORIGIN_TESTS,
  ),
  mutant('origin-ignored', "A node takes another node's entry for that of its own write", [
    {
      file: 'src/wire/log/write-tag.ts',
      find: `SEQUENCE_OFFSET) === origin`,
      replace: `SEQUENCE_OFFSET) !== -origin`,
    },
  ]),
  mutant('in-same-term', "A term's first entry also settles the writes that were sent in that term", [
    { file: TRACKER, find: `each.term < term`, replace: `each.term <= term` },
  ]),
  mutant('own-entry-missed', 'A deposed leader does not recognize its own entries', [
    {
      file: TRACKER,
      find: `if (role === 'leader') this.#ledTerm = term`,
      replace: `if (role === 'leader') this.#ledTerm = term - 1`,
    },
  ]),
  mutant(
    'call-untagged',
    'A write that is too large for the stream goes without its tag',
    [
      {
        file: 'src/requests/forwarder.ts',
        find: `if (attempt.isTagged) headers`,
        replace: `if (!attempt.isTagged) headers`,
      },
    ],
    ORIGIN_TESTS,
  ),
  mutant('never', 'A write fails when its leader does', [
    { file: TRACKER, find: `this.#inDoubt.set(attempt, error)`, replace: `this.end(attempt)?.fail(error)` },
  ]),
  mutant('never-when-deposed', "A deposed leader fails its own clients' writes", [
    { file: ROUTER, find: `this.#outcomes.deposed(request, error)`, replace: `this.#finish(request, error)` },
  ]),
  mutant(
    'never-fenced',
    'A write whose connection broke waits for an election',
    [{ file: TRACKER, find: `if (sequence === 0) return`, replace: `if (sequence >= 0) return` }],
    ORIGIN_TESTS,
  ),
  mutant('after-cancel', 'A write is resent after its caller has given up', [
    { file: 'src/requests/resender.ts', find: ` || caller.cancelled === true`, replace: `` },
    { file: ROUTER, find: `request.attempts > 0 &&`, replace: `request.attempts < 0 &&` },
  ]),
]
