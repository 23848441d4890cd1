import { tests, type Mutant } from '../mutant.ts'

/** Bugs in the rotation, trimming and recovery of the log's segments. */
export const SEGMENTS: readonly Mutant[] = [
  {
    name: 'segment-name-not-synced',
    mistake: 'A segment is used before its name is durable',
    edits: [
      {
        file: 'src/storage/log/segments.ts',
        find: '      await this.#disk.syncNames(segmentName(number))\n',
        replace: '',
      },
    ],
    caughtBy: tests('storage/segments'),
  },
  {
    name: 'segment-used-before-catalog',
    mistake: 'A segment is used before the catalog names it',
    edits: [
      {
        file: 'src/storage/log/segments.ts',
        find: 'await this.#writeCatalog(number)',
        replace: 'void this.#writeCatalog(number).catch(() => {})',
      },
    ],
    caughtBy: tests('storage/segments'),
  },
  {
    name: 'segment-removed-before-trim',
    mistake: 'A segment is removed before the batch that trims it is durable',
    edits: [
      {
        file: 'src/storage/log/segments.ts',
        find: '    if (extents !== this.extents && number > 0) batch.put(',
        replace:
          '    for (const { segment } of this.extents) if (segment > 0 && segment < extents[0]!.segment) void this.#disk.removeDatabase(segmentName(segment)).catch(() => {})\n    if (extents !== this.extents && number > 0) batch.put(',
      },
    ],
    caughtBy: tests('storage/segments'),
  },
  {
    name: 'rotation-drops-held-writes',
    mistake: 'The fast writes that a node holds stay behind in the previous segment',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: 'if (heldRecords > 0)',
        replace: 'if (heldRecords < 0)',
      },
    ],
    caughtBy: tests('storage/segments'),
  },
  {
    name: 'truncation-spares-closed-segments',
    mistake: 'Truncated entries in a closed segment stay part of the log',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: 'from: end.from }',
        replace: 'from: state.lastIndex + 1 }',
      },
    ],
    caughtBy: tests('storage/segments'),
  },
  {
    name: 'split-record-has-no-extent',
    mistake: 'After a snapshot, the rest of a record is looked for in the segment that had all of it',
    edits: [
      {
        file: 'src/storage/log/extents.ts',
        find: 'return [{ segment, firstIndex }, ...startingAt(kept, splitUpTo + 1)]',
        replace: 'return startingAt(kept, firstIndex)',
      },
    ],
    caughtBy: tests('storage/segments'),
  },
  {
    name: 'foreign-segment-accepted',
    mistake: "A segment of another node's log is taken for this one's",
    edits: [
      {
        file: 'src/storage/log/segment-files.ts',
        find: 'found.logId !== logId',
        replace: 'found.logId === -logId',
      },
    ],
    caughtBy: tests('storage/segments'),
  },
  {
    name: 'unfinished-spare-reused',
    mistake: 'What a crash has left of a new segment is never removed',
    edits: [
      {
        file: 'src/storage/log/segments.ts',
        find: 'if (number > newest && ',
        replace: 'if (number < 0 && ',
      },
    ],
    caughtBy: tests('storage/segments'),
  },
  {
    name: 'lost-segment-with-later-entry',
    mistake: 'A lost segment is dropped although it has an entry after the checkpoint',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: 'const boundary = checkpoint.position\n',
        replace:
          'const boundary = { ...checkpoint.position, index: state.lastIndex, checksum: state.lastChecksum }\n',
      },
    ],
    caughtBy: tests('evidence/data-directory.slow'),
  },
  {
    name: 'lost-segment-without-verified-state',
    mistake: 'The log is trimmed past a lost segment before the state is verified',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: '    await checkpoint.verifyState()\n',
        replace: '',
      },
    ],
    caughtBy: tests('evidence/data-directory.slow'),
  },
  {
    name: 'lost-active-segment-taken-for-spare',
    mistake: 'A lost segment counts as the spare whatever the record of starts says',
    edits: [
      {
        file: 'src/storage/log/segment-evidence.ts',
        find: 'logBatch <= lastBatch',
        replace: 'logBatch >= 0',
      },
    ],
    caughtBy: tests('evidence/data-directory.slow'),
  },
  {
    name: 'spare-used-without-its-file',
    mistake: 'A spare whose write-ahead file was deleted becomes the active segment',
    edits: [
      {
        file: 'src/storage/log/segments.ts',
        find: "(await this.#disk.kindOf(name)) === 'empty')",
        replace: "name !== '')",
      },
    ],
    caughtBy: tests('evidence/data-directory.slow'),
  },
  {
    name: 'state-removed-by-name',
    mistake: 'Whatever is called like a state is removed at startup',
    edits: [
      {
        file: 'src/storage/state/state-directories.ts',
        find: "(await disk.kindOf(name)) !== 'foreign'",
        replace: "name !== ''",
      },
    ],
    caughtBy: tests('evidence/data-directory.slow'),
  },
  {
    name: 'lost-segment-stops-running-node',
    mistake: 'A running node stops when it reads an old segment that is lost',
    edits: [
      {
        file: 'src/replica/state/log-repair.ts',
        find: 'if (!(await this.#repair)) return read()',
        replace: 'if (await this.#repair) throw result\n      return read()',
      },
    ],
    caughtBy: tests('evidence/running-node.slow'),
  },
  {
    name: 'repair-trusts-memory',
    mistake: "A repair trims the log to a checkpoint that the state's files no longer have",
    edits: [
      {
        file: 'src/replica/state/log-repair.ts',
        find: 'await stateStore.verifyFiles?.(pace)',
        replace: 'void stateStore',
      },
    ],
    caughtBy: tests('evidence/data-directory.slow'),
  },
  {
    name: 'state-flush-is-trusted',
    mistake: 'A scrub does not notice that the files of the state lack the checkpoint',
    edits: [
      {
        file: 'src/storage/state/level-state-store.ts',
        find: 'if (indexIn(rows.at(0)?.[1]) >= index) return',
        replace: 'if (indexIn(rows.at(0)?.[1]) >= 0) return',
      },
    ],
    caughtBy: tests('evidence/data-directory.slow'),
  },
  {
    name: 'trimmed-before-first-rotation',
    mistake:
      'The log is trimmed while it is still in log/, where a record before the boundary counts as damage',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: 'this.#segments.isSingle ? undefined : this.#trimTarget',
        replace: 'this.#trimTarget',
      },
    ],
    caughtBy: tests('storage/log-cut'),
  },
]
