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
        find: 'await writeCatalog(this.#disk, { logId: this.#logId, newest: number })',
        replace: 'void writeCatalog(this.#disk, { logId: this.#logId, newest: number }).catch(() => {})',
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
    mistake: 'What a crash has left of a new segment is opened as the next one',
    edits: [
      {
        file: 'src/storage/log/segments.ts',
        find: 'if (found.includes(newest + 1))',
        replace: 'if (found.includes(-1))',
      },
    ],
    caughtBy: tests('storage/segments'),
  },
  {
    name: 'segments-before-their-level',
    mistake: 'A node changes its format although the cluster may still be rolled back',
    edits: [
      {
        file: 'src/replica/state/segment-switch.ts',
        find: 'featureLevel < Level.Segments',
        replace: 'featureLevel < Level.Times',
      },
    ],
    caughtBy: tests('replica/state/segment-switch'),
  },
  {
    name: 'segments-before-their-checkpoint',
    mistake: 'A node changes its format before the feature level is durable in its state',
    edits: [
      {
        file: 'src/replica/state/segment-switch.ts',
        find: 'checkpointer.index < reachedAt',
        replace: 'checkpointer.index < 0',
      },
    ],
    caughtBy: tests('replica/state/segment-switch'),
  },
]
