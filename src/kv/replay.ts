import { type ErrorDetail, invalid } from '../wire/errors/error-detail.ts'
import type {
  ArchiveAndStandby,
  ArchiveOrStandbyChange,
  ArchiveOrStandbyChangeOf,
} from '../wire/recovery/archive-and-standby.ts'
import { WireError } from '../wire/encoding/protobuf.ts'
import type { RecordedChange, RecordedLease, RevisionRecord } from '../wire/recovery/revision-record.ts'
import { keyString } from '../wire/keys/transaction.ts'
import type { EventLog } from './event-log.ts'
import type { Compaction } from './history/compaction.ts'
import { Lineage } from './history/lineage.ts'
import type { KeySpace } from './key-space.ts'
import type { Leases } from './leases.ts'
import type { LongWork } from './long-work.ts'
import { AccessControl } from './access/access-control.ts'
import { applyCopiedQuotas } from './access/changes.ts'
import {
  extendAncestors,
  assignIdentity,
  leaseSalt,
  MAX_FIRST_REVISION,
  revisionAfter,
  sourcesOf,
} from './succession.ts'
import { isValidSpan } from '../wire/keys/times.ts'

/** The TTL for a lease that ended before its TTL could be looked up. Too long does less harm than too short. */
export const UNKNOWN_TTL_MS = 24 * 3_600_000

/**
 * The TTL for a lease that an entry uses without describing it. Only older releases propose such entries; see
 * `missingLeases`.
 */
const UNDESCRIBED_TTL_MS = 1000

/**
 * Replayed leases do not record a granting entry. Otherwise, a restored state would depend on how its records were
 * split into entries.
 */
const NO_INDEX = 0

/** The maximum key length that a node can be configured to accept. */
const MAX_KEY_LENGTH = 1024 * 1024

interface ReplayDeps {
  readonly store: { revision: number; accessControl: AccessControl; archiveAndStandby: ArchiveAndStandby }
  readonly keys: KeySpace
  readonly leases: Leases
  readonly events: EventLog
  readonly compaction: Compaction
}

/**
 * Applies ArchiveOrStandby entries: changes that were decided elsewhere, with their original revisions. They come from
 * another cluster or from files, so each entry is fully validated before it changes anything. A store whose history
 * broke the invariants could not be loaded again.
 */
export class Replay {
  readonly #deps: ReplayDeps

  constructor(deps: ReplayDeps) {
    this.#deps = deps
  }

  /** Applies the change in the entry at `index`. Returns a refusal if it cannot be applied. */
  *apply(change: ArchiveOrStandbyChange, index: number): LongWork<ErrorDetail | undefined> {
    if ('spans' in change && change.spans?.every(isValidSpan) === false)
      return invalid('the times of the changes are invalid')
    switch (change.type) {
      case 'setArchive':
        return this.#setArchive(change)
      case 'replay':
        return yield* this.#replay(change.records)
      case 'follow':
        return this.#follow(change)
      case 'copy':
        return this.#copy(change, index)
      case 'promote':
        return this.#promote(change)
      case 'identify':
        return this.#identify(change)
      case 'stop':
        return this.#stop(change)
      case 'archived':
        this.#deps.events.confirm(change.sequence)
        return undefined
      case 'quotas':
        return yield* this.#copyQuotas(change)
    }
  }

  *#copyQuotas({ quotas }: ArchiveOrStandbyChangeOf<'quotas'>): LongWork<ErrorDetail | undefined> {
    const { store, keys } = this.#deps
    if (store.archiveAndStandby.following === undefined) return notFollowing()
    const next = applyCopiedQuotas(store.accessControl, quotas)
    if (!(next instanceof AccessControl)) return next
    yield* keys.trackQuotas(next.limits.quotas)
    store.accessControl = next
    return undefined
  }

  #setArchive({ archive }: ArchiveOrStandbyChangeOf<'setArchive'>): ErrorDetail | undefined {
    // Settings that were derived from older ones must not bring back a retired key, or plaintext.
    const current = this.#deps.store.archiveAndStandby.archive
    if (archive && current) {
      const ahead = (archive.keyChanges ?? 0) - (current.keyChanges ?? 0)
      if (ahead < 0 || (ahead === 0 && archive.recipients.join() !== current.recipients.join()))
        return invalid("the archive's keys were changed at the same time: try again")
    }
    this.#set({ archive })
    return undefined
  }

  *#replay(records: readonly RevisionRecord[]): LongWork<ErrorDetail | undefined> {
    const { store, keys, leases } = this.#deps
    const newRecords = yield* this.#validate(records)
    if ('code' in newRecords) return newRecords
    let { revision, accessControl } = store
    for (const record of newRecords) {
      revision = record.revision
      for (const lease of record.leases) leases.adopt(lease, NO_INDEX)
      for (const change of record.changes) {
        if (keys.work.isSliceSpent) yield
        if (change.value === undefined) keys.delete(keys.find(change.key), revision)
        else this.#put({ ...change, value: change.value }, revision, revision, NO_INDEX)
      }
      for (const id of record.endedLeases) {
        const lease = leases.find(id)
        if (lease?.size === 0) leases.remove(lease)
      }
      // A base may have newer users and roles than the records at its revision.
      const recorded = record.rights && AccessControl.decode(record.rights)
      if (recorded && recorded.version >= accessControl.version) accessControl = recorded
    }
    if (accessControl !== store.accessControl) yield* keys.trackQuotas(accessControl.limits.quotas)
    store.revision = revision
    store.accessControl = accessControl
    if (store.archiveAndStandby.following !== undefined) this.#set({ sparseUpTo: revision })
    return undefined
  }

  /** Returns the records that the store lacks, or a refusal if they do not continue its history. */
  *#validate(records: readonly RevisionRecord[]): LongWork<RevisionRecord[] | ErrorDetail> {
    const { store, keys } = this.#deps
    const { following } = store.archiveAndStandby
    if (following?.stopped !== undefined) return invalid(following.stopped)
    if (following?.copyingAfter !== undefined)
      return invalid('changes cannot be replayed on an incomplete copy')
    const newRecords: RevisionRecord[] = []
    const changed = new Map<string, { readonly revision: number; readonly exists: boolean }>()
    let lastComplete = store.revision
    let unfinished: RevisionRecord | undefined
    for (const record of records) {
      const { revision, changes, offset } = record
      const refuse = (problem: string): ErrorDetail =>
        invalid(`revision ${revision} cannot be replayed: ${problem}`)
      if (
        revision < lastComplete ||
        (revision === lastComplete && (offset + changes.length > 0 || record.more))
      )
        continue
      const expected = unfinished === undefined ? 0 : unfinished.offset + unfinished.changes.length
      if (offset !== expected || revision !== (unfinished ?? record).revision)
        return refuse('a part is missing')
      const isNext = revision === lastComplete + Math.sign(offset + changes.length)
      if (revision > MAX_FIRST_REVISION || (!isNext && following === undefined))
        return refuse(`the store is at ${lastComplete}`)
      if (!record.leases.every(isValidLease) || !isValidAccessControl(record.rights))
        return refuse('its leases or users are invalid')
      for (const change of changes) {
        if (keys.work.isSliceSpent) yield
        if (!isValidChange(change, revision)) return refuse('a change is invalid')
        const name = keyString(change.key)
        const before = changed.get(name)
        const exists = change.value !== undefined
        if (before?.revision === revision) return refuse('it changes a key twice')
        if (!exists && !(before?.exists ?? keys.find(change.key) !== 0))
          return refuse('it deletes a key that does not exist')
        changed.set(name, { revision, exists })
      }
      unfinished = record.more ? record : undefined
      if (!record.more) lastComplete = revision
      newRecords.push(record)
    }
    return unfinished === undefined
      ? newRecords
      : invalid(`the last part of revision ${unfinished.revision} is missing`)
  }

  #follow(change: ArchiveOrStandbyChangeOf<'follow'>): ErrorDetail | undefined {
    const { source, sourceId, sourceIdentity, sourceAncestors, prefix, mayRecopy } = change
    const { revision, archiveAndStandby } = this.#deps.store
    const { following } = archiveAndStandby
    if (following === undefined && revision > 1)
      return invalid(
        'this cluster has already been written to, so it cannot follow another cluster: start a new one',
      )
    if (following !== undefined && Buffer.compare(prefix, following.prefix) !== 0)
      return invalid(
        'this cluster follows a different prefix: specify the same prefix, or start a new cluster',
      )
    const copyingAfter = following === undefined ? 0 : following.copyingAfter
    this.#set({
      following: { source, sourceId, sourceIdentity, sourceAncestors, prefix, mayRecopy, copyingAfter },
    })
    return undefined
  }

  #stop({ source, reason }: ArchiveOrStandbyChangeOf<'stop'>): ErrorDetail | undefined {
    const { following } = this.#deps.store.archiveAndStandby
    if (following?.source !== source) return invalid(`this cluster does not follow ${source}`)
    this.#set({ following: { ...following, stopped: reason, mayRecopy: false } })
    return undefined
  }

  #identify({ identity, clockRevision }: ArchiveOrStandbyChangeOf<'identify'>): undefined {
    const { store, keys, leases } = this.#deps
    if (keys.lineage.identity !== undefined) return
    // The only revision gap that an archive can cross is that of a promotion.
    const mayMove = store.archiveAndStandby.archive === undefined
    const next = assignIdentity(keys.lineage, store.revision, identity, mayMove ? clockRevision : undefined)
    keys.lineage = next.lineage
    store.revision = next.revision
    leases.salt = leaseSalt(next.lineage)
  }

  /**
   * Copied keys keep their old revisions, so they go below the compaction, where order does not matter and a key's
   * change with the highest revision wins. Each must therefore be newer than every stored change of its key,
   * including tombstones.
   */
  #copy(copy: ArchiveOrStandbyChangeOf<'copy'>, index: number): ErrorDetail | undefined {
    const { store, keys, leases, compaction } = this.#deps
    const { following } = store.archiveAndStandby
    if (following === undefined) return notFollowing()
    if (following.stopped !== undefined) return invalid(following.stopped)
    const { revision, entries, deleted } = copy
    const after = following.copyingAfter ?? store.revision
    const revisionOf = (key: Uint8Array): number | undefined => {
      const cell = keys.find(key)
      return cell === 0 ? undefined : keys.revision(cell)
    }
    const names = [...entries.map(({ key }) => key), ...deleted].map(keyString)
    const isValid =
      revision >= store.revision &&
      revision <= MAX_FIRST_REVISION &&
      new Set(names).size === names.length &&
      copy.leases.every(isValidLease) &&
      entries.every((entry) => isValidChange(entry, entry.modRevision) && entry.modRevision <= revision) &&
      entries.every(({ key, modRevision }) => modRevision > Math.max(after, revisionOf(key) ?? 0)) &&
      deleted.every((key) => (revisionOf(key) ?? Infinity) < revision)
    if (!isValid)
      return invalid(`the source's keys at revision ${revision} do not continue this cluster's history`)
    for (const lease of copy.leases) leases.adopt(lease, index)
    for (const entry of entries) this.#put(entry, entry.modRevision, revision, index)
    for (const key of deleted) keys.delete(keys.find(key), revision)
    keys.copied(revision)
    compaction.moveTo(revision, revision)
    store.revision = revision
    const copyingAfter = copy.isLast ? undefined : deleted.length > 0 ? revision : after
    const mayRecopy = following.mayRecopy && !copy.isLast
    this.#set({ following: { ...following, copyingAfter, mayRecopy }, sparseUpTo: revision })
    return undefined
  }

  #promote({
    firstRevision: requested,
    force,
  }: ArchiveOrStandbyChangeOf<'promote'>): ErrorDetail | undefined {
    const { store, keys } = this.#deps
    const { following } = store.archiveAndStandby
    if (following === undefined) return notFollowing()
    if (following.copyingAfter !== undefined && !force)
      return invalid(
        'the copy is incomplete, so keys may be missing or outdated: wait for it to finish, or use --force to promote anyway',
      )
    const lastRevision = store.revision
    const firstRevision = revisionAfter(lastRevision, requested)
    if (firstRevision > MAX_FIRST_REVISION) return invalid(`no revisions are left after ${lastRevision}`)
    // The identity is kept: no other cluster has had it, a standby is promoted only once, and its own clients
    // continue unaffected.
    const ancestors = extendAncestors(keys.lineage, sourcesOf(following), { lastRevision, firstRevision })
    keys.lineage = new Lineage(ancestors, keys.lineage.identity)
    store.revision = firstRevision
    this.#set({ following: undefined })
    return undefined
  }

  #put(
    change: RecordedChange & { readonly value: Uint8Array },
    revision: number,
    storeRevision: number,
    index: number,
  ): void {
    const { keys, leases } = this.#deps
    const { key, value, createRevision, version, lease } = change
    if (lease !== 0n && leases.find(lease) === undefined)
      leases.adopt({ id: lease, ttlMs: UNDESCRIBED_TTL_MS, isOwn: true }, index)
    keys.put(key, value, storeRevision, lease, { revision, createRevision, version, lease })
  }

  #set(change: Partial<ArchiveAndStandby>): void {
    const { store } = this.#deps
    store.archiveAndStandby = { ...store.archiveAndStandby, ...change }
  }
}

/**
 * Placeholders for the leases that the changes use, but that are neither described along with them nor known to the
 * store.
 */
export function missingLeases(
  changes: readonly { readonly lease: bigint }[],
  described: readonly RecordedLease[],
  known: { find(id: bigint): unknown },
): RecordedLease[] {
  const ids = new Set(changes.map(({ lease }) => lease))
  for (const { id } of described) ids.delete(id)
  return [...ids]
    .filter((id) => id !== 0n && known.find(id) === undefined)
    .map((id) => ({ id, ttlMs: UNKNOWN_TTL_MS, isOwn: true }))
}

function notFollowing(): ErrorDetail {
  return invalid('this cluster is not a standby')
}

function isValidChange({ key, value, createRevision, version }: RecordedChange, revision: number): boolean {
  if (key.length === 0 || key.length > MAX_KEY_LENGTH) return false
  return (
    value === undefined || (createRevision > 0 && version > 0 && version <= revision - createRevision + 1)
  )
}

function isValidLease({ id, ttlMs }: RecordedLease): boolean {
  return id !== 0n && ttlMs > 0
}

function isValidAccessControl(encoded: Uint8Array | undefined): boolean {
  try {
    if (encoded !== undefined) AccessControl.decode(encoded)
    return true
  } catch (error) {
    if (error instanceof WireError) return false
    throw error
  }
}
