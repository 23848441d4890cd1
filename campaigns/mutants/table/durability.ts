import { model, simulation, tests, type Mutant } from '../mutant.ts'

/** Durability bugs: writes that are acknowledged too early, misordered, partial or missing. */
export const DURABILITY: readonly Mutant[] = [
  {
    name: 'append-acknowledged-before-fsync',
    mistake: 'A follower acknowledges entries before they are on disk (§3.8)',
    edits: [
      {
        file: 'src/raft/follower.ts',
        find: `    this.#state.output.sendAfterWrite({
      type: 'appendReply',`,
        replace: `    this.#state.output.send({
      type: 'appendReply',`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'leader-counts-itself-before-fsync',
    mistake: 'A leader counts its own entry before it is on disk (§10.2.1)',
    edits: [
      {
        file: 'src/raft/leader.ts',
        find: `      voter === id ? durability.persistedIndex : this.#progress.get(voter)?.matchIndex,`,
        replace: `      voter === id ? Math.max(log.lastIndex, durability.persistedIndex) : this.#progress.get(voter)?.matchIndex,`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'completion-of-replaced-write-counted',
    mistake: 'A write whose entries were truncated in the meantime marks their replacements as durable',
    edits: [
      {
        file: 'src/raft/durability.ts',
        find: `    for (const write of this.#pending) write.upTo = Math.min(write.upTo, from - 1)
`,
        replace: ``,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'persisted-index-survives-truncation',
    mistake: 'Entries that replace durable ones are treated as durable',
    edits: [
      {
        file: 'src/raft/durability.ts',
        find: `this.persistedIndex = Math.min(this.persistedIndex, from - 1)`,
        replace: ``,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'applied-before-own-fsync',
    mistake:
      'The state machine runs ahead of its log, so a checkpoint may contain entries that the log then loses',
    edits: [
      {
        file: 'src/raft/state.ts',
        find: `    const upTo = Math.min(this.commitIndex, this.durability.persistedIndex)`,
        replace: `    const upTo = this.commitIndex`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'hard-state-after-entries',
    mistake: 'The term is written after the entries that it should precede (Figure 3.1, persistent state)',
    edits: [
      {
        file: 'src/raft/state.ts',
        find:
          `    const hardState = this.#hardStateChanged\n` +
          `      ? { currentTerm: this.#currentTerm, votedFor: this.#votedFor, ...this.abstention.noteFor(id) }\n` +
          `      : undefined\n` +
          `    this.#hardStateChanged = false\n`,
        replace:
          `    const hardState =\n` +
          `      this.#hardStateChanged && entries.length === 0\n` +
          `        ? { currentTerm: this.#currentTerm, votedFor: this.#votedFor, ...this.abstention.noteFor(id) }\n` +
          `        : undefined\n` +
          `    this.#hardStateChanged &&= hardState === undefined\n`,
      },
    ],
    caughtBy: model(3),
  },
  {
    name: 'log-not-synced',
    mistake: 'The log is written without fsync, so a power loss undoes acknowledged writes (§3.8)',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: `    await batch.write({ sync: true })\n`,
        replace: `    await batch.write({ sync: false })\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'checkpoint-not-synced',
    mistake: 'A checkpoint is written without fsync, so losing it leaves a gap below the next one',
    edits: [
      {
        file: 'src/storage/state/level-state-store.ts',
        find: `  write(sync = true): Promise<void> {\n`,
        replace: `  write(sync = false): Promise<void> {\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'half-checkpoint-stays',
    mistake:
      'The remains of a checkpoint interrupted by a crash are kept, and the log is replayed on top of them',
    edits: [
      {
        file: 'src/storage/state/level-state-store.ts',
        find: `    await rollBackUnfinished(database)\n`,
        replace: `    if (disk.path === '') await rollBackUnfinished(database)\n`,
      },
    ],
    caughtBy: tests('storage/checkpoint-crash.slow'),
  },
  {
    name: 'unfinished-row-stays',
    mistake: 'Rolling back a checkpoint interrupted by a crash leaves its first row behind',
    edits: [
      {
        file: 'src/storage/state/level-state-store.ts',
        find: `    gt: numberedKey(Prefix.Row, lastRow),\n`,
        replace: `    gt: numberedKey(Prefix.Row, lastRow + 1),\n`,
      },
    ],
    caughtBy: tests('storage/checkpoint-crash.slow'),
  },
  {
    name: 'sessions-before-their-checkpoint',
    mistake: 'A checkpoint writes sessions before its commit batch, and they are never rolled back',
    edits: [
      {
        file: 'src/kv/state-machine.ts',
        find: `early: rows,
      final: final()`,
        replace: `early: [...rows, ...sessions], final: final()`,
      },
    ],
    caughtBy: tests('storage/checkpoint-crash.slow'),
  },
  {
    name: 'scan-sees-half-a-checkpoint',
    mistake: 'A snapshot of the state is taken while a checkpoint is half written',
    edits: [
      {
        file: 'src/storage/state/level-state-store.ts',
        find: `    const end = prefixEnd(prefix)\n    while (this.#checkpoint !== undefined) await this.#checkpoint\n`,
        replace: `    const end = prefixEnd(prefix)\n`,
      },
    ],
    caughtBy: tests('conformance/state-store'),
  },
  {
    name: 'state-record-after-entries',
    mistake: 'Entries and the log metadata are written separately instead of in one batch',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: `    batch.put(...stateRecord(next))\n    // The entries come last`,
        replace: `    // The entries come last`,
      },
      {
        file: 'src/storage/log/level-log-store.ts',
        find: `putEntries(batch, entries)\n    await batch.write({ sync: true })\n`,
        replace:
          `putEntries(batch, entries)\n    await batch.write({ sync: true })\n` +
          `    await this.#segments.active.batch().put(...stateRecord(next)).write({ sync: true })\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'mark-before-log',
    mistake:
      'The mark is written before the data that it covers, so a crash in between looks like corruption',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: `    await batch.write({ sync: true })\n`,
        replace: `    this.#mark.write(next)\n    await batch.write({ sync: true })\n`,
      },
    ],
    caughtBy: simulation(3),
  },
  {
    name: 'mark-in-one-slot',
    mistake: 'Both copies of the mark are written to the same place, so a torn write destroys both',
    edits: [
      {
        file: 'src/storage/log/mark.ts',
        find: `    this.#nextSlot = 1 - this.#nextSlot
`,
        replace: ``,
      },
    ],
    caughtBy: tests('storage/log-damage'),
  },
  {
    name: 'written-again-after-failed-fsync',
    mistake: 'The log accepts another write after a failed one, although the state on disk is unknown',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: `    if (this.#failure !== undefined) throw this.#failure\n`,
        replace: `    if (this.#failure !== undefined) this.#failure = undefined\n`,
      },
    ],
    caughtBy: tests('storage/log-damage'),
  },
  {
    name: 'entry-crc-not-checked',
    mistake: 'Entry checksums are written but never verified, so flipped bits are served',
    edits: [
      {
        file: 'src/wire/log/entry.ts',
        find: `  if (seed !== undefined && crc32(reader.buffer.subarray(body, covered), seed) !== checksum) {`,
        replace: `  if (seed !== undefined && crc32(reader.buffer.subarray(body, covered), seed) < 0) {`,
      },
    ],
    caughtBy: tests('storage/log-damage', 'wire/entry'),
  },
  {
    name: 'truncated-records-left-behind',
    mistake: 'Truncation misses the records after the first one that it replaces',
    edits: [
      {
        file: 'src/storage/log/level-log-store.ts',
        find: `keysBetween(this.#segments.active, from, Number.MAX_SAFE_INTEGER)`,
        replace: `keysBetween(this.#segments.active, from, Number.MAX_SAFE_INTEGER, 1)`,
      },
    ],
    caughtBy: tests('conformance/log-store'),
  },
  {
    name: 'hole-in-write-ahead-file-taken-for-its-end',
    mistake: 'Corruption in the middle of a write-ahead file is treated as a torn tail, as LevelDB does',
    edits: [
      {
        file: 'src/storage/leveldb/record-log.ts',
        find: `      if (this.#defect !== undefined) this.#damage ??= this.#defect
`,
        replace: ``,
      },
    ],
    caughtBy: tests('storage/leveldb'),
  },
  {
    name: 'lost-end-of-an-older-write-ahead-file-passed-over',
    mistake: 'Data lost from the end of a write-ahead file goes unnoticed when another file follows',
    edits: [
      {
        file: 'src/storage/leveldb/verify.ts',
        find: `next === undefined ? sequence > lastSequence + 1 : sequence !== next`,
        replace: `next === undefined && sequence > lastSequence + 1`,
      },
    ],
    caughtBy: tests('storage/leveldb'),
  },
  {
    name: 'recovery-forgets-the-vote',
    mistake: 'Rebuilding the state rolls the term and vote back to where the state ends',
    edits: [
      {
        file: 'src/storage/recovery/rebuild.ts',
        find: `  return term > hardState.currentTerm ? { ...hardState, currentTerm: term, votedFor: undefined } : undefined`,
        replace: `  return term > 0 || hardState.currentTerm > 0 ? { currentTerm: term, votedFor: undefined } : undefined`,
      },
    ],
    caughtBy: tests('storage/recovery'),
  },
  {
    name: 'recovery-drops-what-the-log-holds-behind-the-state',
    mistake:
      'Rebuilding the state resets the log to the end of the state, which discards acknowledged entries',
    edits: [
      {
        file: 'src/storage/recovery/rebuild.ts',
        find: `  const keepSuffix = await containsEntry(store, recovered, position)`,
        replace: `  const keepSuffix = (await containsEntry(store, recovered, position)) && position.index === recovered.last.index`,
      },
    ],
    caughtBy: tests('storage/recovery'),
  },
  {
    name: 'new-cluster-made-without-a-mark',
    mistake: 'A crash while turning a directory into a new cluster leaves the old cluster with one voter',
    edits: [
      {
        file: 'src/storage/recovery/new-cluster.ts',
        find: `  await writeFormerIdentity(`,
        replace: `  if (identity.alone) await writeFormerIdentity(`,
      },
    ],
    caughtBy: tests('storage/new-cluster'),
  },
]
