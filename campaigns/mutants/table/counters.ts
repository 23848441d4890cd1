import { type Mutant, swarm } from '../mutant.ts'

/** Bugs in counters and in read-modify-write calls. */
export const COUNTERS: readonly Mutant[] = [
  {
    name: 'counter-compared-as-bytes',
    mistake: 'A numeric condition compares bytes, so that 12 is less than 5',
    edits: [
      {
        file: 'src/kv/transactions.ts',
        find: 'difference(found, operand)',
        replace: 'Buffer.compare(Buffer.from(String(found)), Buffer.from(String(operand)))',
      },
    ],
    caughtBy: swarm('counters'),
  },
  {
    name: 'counter-ignores-minimum',
    mistake: 'An increment checks only its maximum',
    edits: [
      { file: 'src/kv/counters.ts', find: 'if (isAbove || isBelow)', replace: 'if (isAbove && !isBelow)' },
    ],
    caughtBy: swarm('counters'),
  },
  {
    name: 'counter-cannot-reach-maximum',
    mistake: 'The maximum of a counter is exclusive',
    edits: [
      {
        file: 'src/kv/counters.ts',
        find: 'sum > integerIn(step.max)!',
        replace: 'sum >= integerIn(step.max)!',
      },
    ],
    caughtBy: swarm('counters'),
  },
  {
    name: 'counter-bounds-dropped-in-transaction',
    mistake: 'The step of a transaction is sent without its bounds',
    edits: [
      {
        file: 'src/client/keys/transaction.ts',
        find: "{ ...fields, type: 'put',",
        replace: "{ ...fields, min: undefined, max: undefined, type: 'put',",
      },
    ],
    caughtBy: swarm('counters'),
  },
  {
    name: 'update-without-condition',
    mistake: 'An update overwrites a value that its function has not seen',
    edits: [
      {
        file: 'src/client/keys/updates.ts',
        find: 'return client.cas(keys[0]!, condition,',
        replace:
          'if (entries[0]) return client.transaction({ then: [{ put: keys[0]!, value: values[0]! }] }, options)\n    return client.cas(keys[0]!, condition,',
      },
    ],
    caughtBy: swarm('counters'),
  },
  {
    name: 'update-checks-only-last-key',
    mistake: 'An update of several keys misses a change to any but the last',
    edits: [
      {
        file: 'src/client/keys/updates.ts',
        find: '{ if: unchanged, then }',
        replace: '{ if: unchanged.slice(-1), then }',
      },
    ],
    caughtBy: swarm('counters'),
  },
]
