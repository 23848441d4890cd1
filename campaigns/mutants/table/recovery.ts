import { recovery, tests, type Mutant } from '../mutant.ts'

/** Bugs in archives, standbys and restores. Each loses data or reuses an id while the cluster appears healthy. */
export const RECOVERY: readonly Mutant[] = [
  {
    name: 'disaster-source-known-by-name',
    mistake: 'A standby mistakes a recreated cluster with the same name for its source',
    edits: [
      {
        file: 'src/standby/verification.ts',
        find: `kinshipOf(head, known)`,
        replace: `kinshipOf({ ...head, identity: known.identity }, known)`,
      },
    ],
    caughtBy: tests('standby/verification'),
  },
  {
    name: 'disaster-compacted-counts-as-equal',
    mistake: 'A standby trusts a source without an identity if the revision to compare is compacted',
    edits: [
      {
        file: 'src/standby/verification.ts',
        find: `if (error instanceof CompactedError) return 'compacted'`,
        replace: `if (error instanceof CompactedError) return 'same'`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'disaster-ttl-from-the-present',
    mistake: 'A standby looks up a past change’s lease on its source, where it may have expired',
    edits: [
      {
        file: 'src/standby/balsa-source.ts',
        find: `leases: [...leases.values()]`,
        replace: `leases: [...leases.values()].slice(0, 0)`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'disaster-lease-ids-repeat',
    mistake: 'A promoted or restored cluster reuses its predecessor’s lease ids',
    edits: [
      {
        file: 'src/kv/succession.ts',
        find: `identity && Buffer.from(identity).readBigUInt64BE()`,
        replace: `identity && 0n`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'disaster-tokens-go-back',
    mistake: 'Nodes that were restored one by one keep a first revision below that of a later promotion',
    edits: [
      {
        file: 'src/kv/succession.ts',
        find: `revisionAfter(revision, clockRevision)`,
        replace: `revisionAfter(revision, 0)`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'disaster-gap-at-promotion',
    mistake: 'A promoted standby’s archive skips to a new base, although the history is available',
    edits: [
      {
        file: 'src/backup/archive/writer/feed.ts',
        find: `    const records: RevisionRecord[] = []\n    const cursor`,
        replace: `    if (promotion?.lastRevision === this.#revision) return undefined\n    const records: RevisionRecord[] = []\n    const cursor`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'disaster-prefix-loses-users',
    mistake: 'The archive of a prefix standby contains its events but not the users and roles',
    edits: [
      {
        file: 'src/backup/archive/writer/feed.ts',
        find: `        rights,\n        sequence,`,
        replace: `        rights: machine.archiveAndStandby.following?.prefix.length ? undefined : rights,\n        sequence,`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'disaster-users-from-the-journal',
    mistake: 'A leader that caught up by snapshot archives only the user changes that it applied itself',
    edits: [
      {
        file: 'src/backup/archive/writer/feed.ts',
        find: `        rights,\n        sequence,`,
        replace: `        rights: rights && (this.#journal.noteAt(index) ? rights : new Uint8Array(0)),\n        sequence,`,
      },
    ],
    caughtBy: recovery(200, ['lagging-successor']),
  },
  {
    name: 'encrypted-merge-drops-events',
    mistake: 'Merging encrypted segments drops the pieces that contain only lease and user changes',
    edits: [
      {
        file: 'src/backup/archive/archive.ts',
        find: `[...pieces.values()].sort(`,
        replace: `[...pieces.values()].filter(({ first, last }) => first <= last || span.first > span.last).sort(`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'encrypted-base-not-verified',
    mistake: 'Retention trusts an encrypted base without verifying its checksum',
    edits: [
      {
        file: 'src/backup/archive/retention.ts',
        find: `await archive.verifyBase(kept)`,
        replace: `if (!kept.name.endsWith('.enc')) await archive.verifyBase(kept)`,
      },
    ],
    caughtBy: tests('backup/archive/encryption'),
  },
  {
    name: 'encrypted-lag-clears-keys',
    mistake: 'Changing only the lag of an archive turns its encryption off',
    edits: [
      {
        file: 'src/backup/archive/writer/archive-manager.ts',
        find: `(checked ?? before)`,
        replace: `(checked ?? [])`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'encrypted-rotation-without-base',
    mistake: 'A key rotation causes no new base, so restores keep needing the old key',
    edits: [
      {
        file: 'src/backup/archive/writer/archiver.ts',
        find: `losses > 0 || needsNewKeys ||`,
        replace: `losses > 0 || (needsNewKeys && catalog.bases.length === 0) ||`,
      },
    ],
    caughtBy: recovery(),
  },
  {
    name: 'disaster-failed-upload-presumed-lost',
    mistake: 'The archiver skips compacted changes without checking whether its failed upload was stored',
    edits: [
      {
        file: 'src/backup/archive/writer/archiver.ts',
        find: `(this.#changes.error !== '' && !this.#isComplete(this.#position))`,
        replace: `(this.#changes.error === 'never' && !this.#isComplete(this.#position))`,
      },
    ],
    caughtBy: tests('backup/archive/failed-uploads'),
  },
  {
    name: 'disaster-late-upload-hides-a-skip',
    mistake: 'A late segment closes the gap in the object names, so no base covers the skipped events',
    edits: [
      {
        file: 'src/backup/archive/writer/archiver.ts',
        find: `this.#losses++\n      // The events that`,
        replace: `// The events that`,
      },
    ],
    caughtBy: tests('backup/archive/failed-uploads'),
  },
  {
    name: 'late-first-base-hides-events',
    mistake: "A new leader skips the events that its predecessor's late first base lacks",
    edits: [
      {
        file: 'src/backup/archive/writer/archiver.ts',
        find: `sequence: lastEventBeforeRevision(machine)`,
        replace: `sequence: Math.max(lastEventBeforeRevision(machine), machine.archiveAndStandby.events.count)`,
      },
    ],
    caughtBy: tests('backup/archive/failed-uploads'),
  },
]
