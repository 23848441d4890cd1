import { simulation, tests, type Mutant } from '../mutant.ts'

const MODEL = tests('kv/transaction-model')
const RESPONSES = tests('kv/transactions')

/** Bugs in transactions and range reads. */
export const TRANSACTIONS: readonly Mutant[] = [
  {
    name: 'guarded-put-ignores-condition',
    mistake: 'A transaction with one comparison and one put always succeeds',
    edits: [{ file: 'src/kv/transactions.ts', find: ` || !holdsForKey(keys, condition))`, replace: `)` }],
    caughtBy: simulation(3, 50),
  },
  {
    name: 'revision-of-nothing',
    mistake: 'A transaction that wrote nothing uses up a revision',
    edits: [
      {
        file: 'src/kv/transactions.ts',
        find: `    this.revision = revision\n`,
        replace: `    this.revision = revision + 1\n`,
      },
    ],
    caughtBy: MODEL,
  },
  {
    name: 'revision-for-each-step',
    mistake: 'Each write in a transaction gets its own revision, so a read can fall between them',
    edits: [
      {
        file: 'src/kv/transactions.ts',
        find: `    this.#keys.put(step.key, value, this.#next, lease)\n    this.revision = this.#next\n`,
        replace: `    this.#keys.put(step.key, value, ++this.revision, lease)\n`,
      },
    ],
    caughtBy: MODEL,
  },
  {
    name: 'condition-of-the-first-key-only',
    mistake: 'A range condition checks only the first key',
    edits: [
      {
        file: 'src/kv/transactions.ts',
        find: `return holds && !isExistenceCheck(condition)`,
        replace: `return holds && isExistenceCheck(condition)`,
      },
    ],
    caughtBy: MODEL,
  },
  {
    name: 'answer-bounded-without-deletions',
    mistake: 'A large entry takes the place of a deleted one, so the response exceeds its size limit',
    edits: [
      {
        file: 'src/kv/transactions.ts',
        find: `? 0 : step.limit + this.#deleted`,
        replace: `? 0 : step.limit`,
      },
    ],
    caughtBy: RESPONSES,
  },
  {
    name: 'results-lost-in-a-restart',
    mistake: 'After a restart, a retried transaction reports success but not what it read',
    edits: [
      {
        file: 'src/kv/sessions.ts',
        find: `writer.bytes(5, results)`,
        replace: `writer.bytes(5, results.subarray(0, 0))`,
      },
    ],
    caughtBy: RESPONSES,
  },
  {
    name: 'deletion-before-the-compaction-listed',
    mistake: 'A key’s changes end with a compacted deletion that some nodes have already cleaned',
    edits: [
      {
        file: 'src/kv/history/key-history-reader.ts',
        find: `(value !== undefined || revision > compactedRevision)`,
        replace: `true`,
      },
    ],
    caughtBy: tests('kv/range-model.slow'),
  },
]
