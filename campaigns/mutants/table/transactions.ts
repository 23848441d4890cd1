import { tests, type Mutant } from '../mutant.ts'

const MODEL = tests('kv/transaction-model')
const ANSWERS = tests('kv/transactions')

/** Mistakes in transactions and in reads of ranges. */
export const TRANSACTIONS: readonly Mutant[] = [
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
    mistake: 'Each write of a transaction has a revision of its own, so a read can come between them',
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
    mistake: 'A condition over a range looks at its first key only',
    edits: [
      {
        file: 'src/kv/transactions.ts',
        find: `if (isExistenceCheck(condition)) return true`,
        replace: `if (!isEmpty || isExistenceCheck(condition)) return true`,
      },
    ],
    caughtBy: MODEL,
  },
  {
    name: 'answer-bounded-without-deletions',
    mistake: 'A large entry moves up to where a deleted one was, and the answer is larger than it may be',
    edits: [
      {
        file: 'src/kv/transactions.ts',
        find: `? 0 : step.limit + this.#deleted`,
        replace: `? 0 : step.limit`,
      },
    ],
    caughtBy: ANSWERS,
  },
  {
    name: 'results-lost-in-a-restart',
    mistake: 'After a restart, a repeated transaction is told that it succeeded, but not what it read',
    edits: [
      {
        file: 'src/kv/sessions.ts',
        find: `writer.bytes(5, results)`,
        replace: `writer.bytes(5, results.subarray(0, 0))`,
      },
    ],
    caughtBy: ANSWERS,
  },
  {
    name: 'deletion-before-the-compaction-listed',
    mistake:
      'The changes of a key end with a deletion that is compacted, and that some nodes have cleaned away',
    edits: [
      {
        file: 'src/kv/history/changes-reading.ts',
        find: `(value !== undefined || revision > compactedRevision)`,
        replace: `true`,
      },
    ],
    caughtBy: tests('kv/range-model'),
  },
]
