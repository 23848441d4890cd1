import { tests, type Mutant } from '../mutant.ts'

/** Bugs in log trimming and snapshot transfer (§5). */
export const SNAPSHOTS: readonly Mutant[] = [
  {
    name: 'snapshot-moves-commit-index-back',
    mistake: 'A stale snapshot is installed although the node has committed beyond it (Figure 5.3)',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `    if (position.index <= this.commitIndex || this.#installing !== undefined) return\n`,
        replace: `    if (position.index <= this.log.boundary.index || this.#installing !== undefined) return\n`,
      },
    ],
    caughtBy: tests('raft/snapshots'),
  },
  {
    name: 'suffix-dropped-though-it-matches',
    mistake:
      'A snapshot discards the whole log, including acknowledged entries after it (Figure 5.3, step 6)',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `    const keepSuffix = this.log.termAt(position.index) === position.term\n`,
        replace: `    const keepSuffix = this.log.termAt(position.index) === position.term && position.index === 0\n`,
      },
    ],
    caughtBy: tests('raft/snapshots'),
  },
  {
    name: 'suffix-kept-though-it-conflicts',
    mistake: 'A log that extends past the snapshot keeps its tail, even if it conflicts (Figure 5.3, step 7)',
    edits: [
      {
        file: 'src/raft/log.ts',
        find: `    assert(this.termAt(index) === boundary.term, \`entry \${index} is not of term \${boundary.term}\`)\n`,
        replace: ``,
      },
      {
        file: 'src/raft/state.ts',
        find: `    const keepSuffix = this.log.termAt(position.index) === position.term\n`,
        replace: `    const keepSuffix = this.log.lastIndex >= position.index\n`,
      },
    ],
    caughtBy: tests('raft/snapshots'),
  },
  {
    name: 'applied-while-snapshot-is-put-in',
    mistake: 'Committed entries are handed out while the state machine is being replaced',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `    if (this.#reset !== undefined || this.#installing !== undefined) return\n`,
        replace: ``,
      },
    ],
    caughtBy: tests('raft/snapshots'),
  },
  {
    name: 'state-swapped-before-its-batch',
    mistake: 'The state machine is replaced before the log batch that commits the snapshot is on disk',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `    this.#reset = { boundary: position, keepSuffix, directory }\n`,
        replace: `    this.#reset = { boundary: position, keepSuffix, directory }\n    this.#install = this.#reset\n`,
      },
      {
        file: 'src/raft/state.ts',
        find: `reset, dispatched: false }`,
        replace: `reset, dispatched: true }`,
      },
    ],
    caughtBy: tests('raft/snapshots'),
  },
  {
    name: 'boundary-checksum-lost',
    mistake:
      'Only the index and term of the entry before the log’s start are kept, so the hash chain has no anchor',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: `    const boundary = trimTo ?? state.boundary
`,
        replace: `    const boundary = trimTo === undefined ? state.boundary : { ...trimTo, checksum: 0 }
`,
      },
    ],
    caughtBy: tests('storage/log-cut'),
  },
  {
    name: 'snapshot-vouched-for-by-an-older-write',
    mistake: 'A write that was in flight before a snapshot arrived marks the snapshot’s contents as durable',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `      this.durability.truncated(position.index)\n`,
        replace: ``,
      },
    ],
    caughtBy: tests('raft/snapshots'),
  },
  {
    name: 'superseded-snapshot-reported',
    mistake: 'The end of a superseded snapshot transfer counts as the failure of its successor',
    edits: [
      {
        file: 'src/replica/state/snapshot-sender.ts',
        find: `isLatest() ? position : 'superseded'`,
        replace: `position`,
      },
    ],
    caughtBy: tests('campaigns/sim/behind'),
  },
]
