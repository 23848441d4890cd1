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
        find: `if (address === 0) return false\n    const slab`,
        replace: `if (address >= 0) return false\n    const slab`,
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
        find: `if (header === 0) this.#cells.setCached(cell, 0)`,
        replace: `if (header === 0) continue`,
      },
    ],
    caughtBy: tests('kv/index/value-cache'),
  },
  {
    name: 'watch-keeps-released-block',
    mistake: 'A watch event refers to a large value in a block that a checkpoint releases',
    edits: [
      {
        file: 'src/kv/rows/change.ts',
        find: `change.isStored && fillsItsBuffer(value)`,
        replace: `fillsItsBuffer(value)`,
      },
    ],
    caughtBy: tests('kv/reused-memory'),
  },
  {
    name: 'read-keeps-released-block',
    mistake: 'A read of an older revision returns a view of a block that a checkpoint releases',
    edits: [
      {
        file: 'src/kv/history/past.ts',
        find: `shareableCopy(change.value)`,
        replace: `change.value.length > 0 ? change.value : shareableCopy(change.value)`,
      },
    ],
    caughtBy: tests('kv/reused-memory'),
  },
  {
    name: 'replaced-neighbor-cached',
    mistake: 'A read caches the other values in a row, even those that were replaced',
    edits: [
      {
        file: 'src/kv/key-space.ts',
        find: ` || cells.location(cell) !== at || this.isCached(cell)) continue\n        if (row.computeChecksum() === cells.checksum(cell)) this`,
        replace: ` || cells.cached(cell) !== 0) continue\n        this`,
      },
    ],
    caughtBy: tests('kv/reused-memory'),
  },
  {
    name: 'shrinking-cache-keeps-addresses',
    mistake: 'The cache gives back a slab without invalidating its keys',
    edits: [
      {
        file: 'src/kv/index/value-cache.ts',
        find: `    this.#sift(slab, () => 0)\n`,
        replace: ``,
      },
    ],
    caughtBy: tests('kv/index/value-cache'),
  },
  {
    name: 'scan-evicts-hot-values',
    mistake: 'A scan evicts values like any other read',
    edits: [
      {
        file: 'src/kv/index/value-cache.ts',
        find: `this.#evict(size, isScan)`,
        replace: `this.#evict(size, isScan && size < 0)`,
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
        find: `      value: shareableCopy(this.value(cell, use)),\n`,
        replace: `      value: cell > 0 ? this.value(cell, use) : shareableCopy(NO_VALUE),\n`,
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
