import { tests, type Mutant } from '../mutant.ts'

/** Bugs in the memory for new rows and the cache: bytes that are used after being reassigned. */
export const MEMORY: readonly Mutant[] = [
  {
    name: 'block-given-up-that-a-checkpoint-needs',
    mistake: 'Memory is reused while it holds rows that no checkpoint has written yet',
    edits: [
      {
        file: 'src/kv/rows/new-rows.ts',
        find: `      block.rows--\n      if (block.rows === 0 && `,
        replace: `      block.rows--\n      if (`,
      },
    ],
    caughtBy: tests('kv/rows/new-rows'),
  },
  {
    name: 'replaced-value-stays-with-its-old-slab',
    mistake:
      'Evicting a slab drops the values of all keys that ever used it, even those now stored elsewhere',
    edits: [
      {
        file: 'src/kv/index/value-cache.ts',
        find: `if (address === 0) return false\n    this.#slabs`,
        replace: `if (address >= 0) return false\n    this.#slabs`,
      },
    ],
    caughtBy: tests('kv/index/value-cache'),
  },
  {
    name: 'cached-value-not-forgotten',
    mistake: 'A cache slab is reused without invalidating its keys, so they return other keys’ values',
    edits: [
      {
        file: 'src/kv/index/value-cache.ts',
        find: `        } else this.#cells.setCached(cell, 0)\n`,
        replace: `        }\n`,
      },
    ],
    caughtBy: tests('kv/index/value-cache'),
  },
  {
    name: 'kept-answer-not-copied',
    mistake: 'A session keeps a reference to the value that a failed comparison found, instead of a copy',
    edits: [
      {
        file: 'src/kv/commands.ts',
        find: `outcome.current && copyEntry(outcome.current)`,
        replace: `outcome.current`,
      },
      {
        file: 'src/kv/key-space.ts',
        find: `      value: Buffer.from(this.value(cell)),\n`,
        replace: `      value: this.value(cell),\n`,
      },
      {
        file: 'src/kv/commands.ts',
        find: `import { toCommandResult, copyEntry, type Session, type Sessions, unknownSession } from './sessions.ts'\n`,
        replace: `import { toCommandResult, type Session, type Sessions, unknownSession } from './sessions.ts'\n`,
      },
    ],
    caughtBy: tests('kv/key-space'),
  },
]
