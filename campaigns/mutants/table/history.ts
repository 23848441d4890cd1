import { simulation, tests, type Mutant } from '../mutant.ts'

const HISTORY = tests('kv/past', 'kv/past-model.slow')
const CLEANING = tests('kv/rows/cleaning.slow')

/** Bugs in historical reads, history compaction and row cleaning. */
export const COMPACTION: readonly Mutant[] = [
  {
    name: 'row-cleaned-with-changes-after-the-compaction',
    mistake: 'A row is cleaned as soon as it starts before the compaction, which reorders its later changes',
    edits: [
      {
        file: 'src/kv/rows/row-directory.ts',
        find: `    if (revision > chunk.revisions[at]!) chunk.revisions[at] = revision\n`,
        replace: `    if (chunk.revisions[at] === 0) chunk.revisions[at] = revision\n`,
      },
    ],
    caughtBy: CLEANING,
  },
  {
    name: 'read-below-compaction-served',
    mistake: 'A read below the compacted revision is served from packs that happen to remain',
    edits: [
      {
        file: 'src/kv/history/past.ts',
        find: `  if (requested < compactedRevision) {\n`,
        replace: `  if (requested < compactedRevision && requested < 0) {\n`,
      },
    ],
    caughtBy: HISTORY,
  },
  {
    name: 'read-at-compaction-refused',
    mistake: 'The compacted revision itself cannot be read (off by one)',
    edits: [
      {
        file: 'src/kv/history/past.ts',
        find: `  if (requested < compactedRevision) {\n`,
        replace: `  if (requested <= compactedRevision && compactedRevision > 0) {\n`,
      },
    ],
    caughtBy: HISTORY,
  },
  {
    name: 'deletion-forgotten-too-early',
    mistake:
      'An unreadable deletion is dropped while rows still hold older changes to its key, so the key returns after a restart',
    edits: [
      {
        file: 'src/kv/rows/cleaner.ts',
        find: `          directory.markTombstone(cells.location(cell))\n`,
        replace: `          directory.release(cells.location(cell))\n`,
      },
    ],
    caughtBy: CLEANING,
  },
  {
    name: 'present-forgotten-with-its-deletion',
    mistake: 'A recreated key is dropped along with its earlier deletion',
    edits: [
      {
        file: 'src/kv/rows/cleaner.ts',
        find: `        if (cells.isDeleted(cell)) {\n`,
        replace: `        if (cells.isDeleted(cell) || (location !== 0 && cells.createRevision(cell) === record.revision)) {\n`,
      },
    ],
    caughtBy: HISTORY,
  },
  {
    name: 'version-goes-on-over-a-deletion',
    mistake: 'A recreated key differs on nodes that still remember its deletion',
    edits: [
      {
        file: 'src/kv/key-space.ts',
        find: `    let metadata: ChangeMetadata = { revision, createRevision: revision, version: 1, lease }\n`,
        replace: `    let metadata: ChangeMetadata = { revision, createRevision: revision, version: cell === 0 ? 1 : 2, lease }\n`,
      },
    ],
    caughtBy: HISTORY,
  },
  {
    name: 'change-at-the-revision-undone',
    mistake: 'A read at a revision returns the state before that revision’s change (off by one)',
    edits: [
      {
        file: 'src/kv/index/undo-log.ts',
        find: `if (older === 0 || this.#undoLog.revision(older) <= this.#revision)`,
        replace: `if (older === 0 || this.#undoLog.revision(older) < this.#revision)`,
      },
    ],
    caughtBy: HISTORY,
  },
  {
    name: 'compaction-forgotten-at-restart',
    mistake: 'A restarted node serves compacted history that it still has',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `    this.#compaction = new Compaction(meta.compactedRevision, this.#marks)\n`,
        replace: `    this.#compaction = new Compaction(Math.min(meta.compactedRevision, 0), this.#marks)\n`,
      },
    ],
    caughtBy: HISTORY,
  },
  {
    name: 'compaction-of-the-future',
    mistake: 'A compaction accepts any revision, so later writes cannot be read at their own revisions',
    edits: [
      {
        file: 'src/kv/history/compaction.ts',
        find: `    if (revision > current) return false\n`,
        replace: `    if (revision > current + 1000) return false\n`,
      },
    ],
    caughtBy: HISTORY,
  },
  {
    name: 'judged-at-the-newest-revision',
    mistake:
      'Liveness is decided at the newest revision and compaction, not at those of the checkpoint that a crash reverts to',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `    return this.#keys.tidy()\n`,
        replace: `    return this.#keys.tidy(this.compactedRevision)\n`,
      },
      {
        file: 'src/kv/key-space.ts',
        find: `  tidy(): boolean {\n    return this.#cleaner.step()\n`,
        replace: `  tidy(compactedRevision: number): boolean {\n    return this.#cleaner.step(compactedRevision)\n`,
      },
      {
        file: 'src/kv/rows/cleaner.ts',
        find: `  step(): boolean {\n`,
        replace: `  step(compactedRevision: number): boolean {
    this.#compactedRevision = compactedRevision
    this.#written = this.#deps.undoLog.end
`,
      },
    ],
    caughtBy: CLEANING,
  },
  {
    name: 'row-deleted-ahead-of-what-was-moved',
    mistake:
      'A row is deleted before the checkpoint’s commit batch, which contains the changes moved out of it',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `early: rows,
      final: final()`,
        replace: `early: [...obsolete, ...rows], final: final()`,
      },
    ],
    caughtBy: CLEANING,
  },
  {
    name: 'guards-dismissed-without-a-whole-round',
    mistake: 'Deletions that shadow older changes are dropped while rows still hold such changes',
    edits: [
      {
        file: 'src/kv/rows/cleaner.ts',
        find: `this.#tombstonesUpTo > 0 ||`,
        replace: ``,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'later-place-taken-for-newer',
    mistake:
      'Startup uses the last change that it finds for a key, although older ones were moved to the end',
    edits: [
      {
        file: 'src/kv/rows/loader.ts',
        find: `      if (change.revision < cells.revision(cell)) return\n`,
        replace: ``,
      },
    ],
    caughtBy: CLEANING,
  },
  {
    name: 'index-misses-a-change',
    mistake:
      'Startup does not record what changes after the compaction replaced, so older revisions show current values',
    edits: [
      {
        file: 'src/kv/rows/loader.ts',
        find: `    cells.setUndoRef(cell, ref)\n`,
        replace: `    if (before === 0) cells.setUndoRef(cell, ref)\n`,
      },
    ],
    caughtBy: HISTORY,
  },
  {
    name: 'moved-change-not-followed',
    mistake: 'The index is not updated when a change needed only for historical reads is moved',
    edits: [
      {
        file: 'src/kv/rows/cleaner.ts',
        find: `    undoLog.setLocation(ref, moved)\n`,
        replace: `    if (ref === newest) undoLog.setLocation(ref, moved)\n`,
      },
    ],
    caughtBy: CLEANING,
  },
]
