import { type Mutant, recovery, swarm } from '../mutant.ts'

/** Bugs that give a revision the wrong time, or none. */
export const TIMES: readonly Mutant[] = [
  {
    name: 'times-no-stamp-after-idle',
    mistake: 'The first write after an idle period gets the time of the last stamp before it',
    edits: [
      {
        file: 'src/replica/writes/stamper.ts',
        find: `this.#stampMs + STAMP_VALID_MS`,
        replace: `this.#stampMs + 1000 * STAMP_VALID_MS`,
      },
    ],
    caughtBy: swarm('archive'),
  },
  {
    name: 'times-stamp-outlives-term',
    mistake: 'A reelected leader relies on a stamp from its previous term',
    edits: [
      {
        file: 'src/replica/wiring/driver.ts',
        find: `events.status.subscribe(() => stamper.reset())`,
        replace: `events.status.subscribe(() => {})`,
      },
    ],
    caughtBy: swarm(),
  },
  {
    name: 'times-forced-to-ascend',
    mistake: 'A clock that was once ahead pins all later times',
    edits: [
      {
        file: 'src/kv/times/recorder.ts',
        find: `{ revision, timeMs, isExpired: false }`,
        replace: `{ revision, timeMs: Math.max(timeMs, last?.timeMs ?? 0), isExpired: false }`,
      },
    ],
    caughtBy: swarm('no archive', 'no access-control'),
  },
  {
    name: 'times-later-write-is-read',
    mistake: 'A read as of a time includes later writes',
    edits: [
      {
        file: 'src/client/keys/times.ts',
        find: `const revision = revisionBefore`,
        replace: `const revision = revisionAfter`,
      },
    ],
    caughtBy: swarm(),
  },
  {
    name: 'times-of-arrival',
    mistake: 'A standby dates its source’s changes with its own stamps',
    edits: [
      {
        file: 'src/kv/times/recorder.ts',
        find: `this.#closeSpan(previous)`,
        replace: `this.#closeSpan(Math.max(previous, revision))`,
      },
    ],
    caughtBy: swarm('standby', 'no archive'),
  },
  {
    name: 'times-lost-in-restore',
    mistake: 'A restore from an archive keeps only the times in its base',
    edits: [
      {
        file: 'src/backup/replay.ts',
        find: `spans: spansIn(records)`,
        replace: `spans: spansIn([])`,
      },
    ],
    caughtBy: recovery(),
  },
]
