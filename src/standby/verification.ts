import { CompactedError, InvalidArgumentError, UnavailableError } from '../common/errors.ts'
import { int63Of } from '../api/etcd/node.ts'
import type { StateMachine } from '../kv/types.ts'
import { isSame, kinshipOf, withAncestors } from '../wire/admin/kinship.ts'
import type { StandbyState } from '../wire/recovery/archive-and-standby.ts'
import { NO_BYTES } from '../wire/encoding/protobuf.ts'
import { keyAfter } from '../wire/keys/range.ts'
import type { ClusterIds, KeyEntry } from '../wire/types.ts'
import type { Head, Source } from './source.ts'

// A standby may hold the only copy of some changes, so it takes nothing from a source until the source is proven to
// continue its history: by its identity, or else by having the same keys at the standby's revision.

/** The page size for listing the standby's own keys. */
const PAGE_KEYS = 2000

/** The source differs from the standby, or cannot be verified. Only an operator may decide how to proceed. */
export class DivergedError extends InvalidArgumentError {
  constructor(problem: string, advice = 'promote it, or start a new standby') {
    super(`the source ${problem}. This cluster keeps its data: ${advice}`)
  }
}

/** Users and roles are not copied, so a standby without its own would serve a protected source's keys to anyone. */
export async function assertStaysProtected(source: Source, { accessControl }: StateMachine): Promise<void> {
  if (accessControl.enabled || !(await source.isProtected())) return
  throw new InvalidArgumentError(
    'the source has access control, and this cluster does not: add its users, then run `balsa auth enable`',
  )
}

/** The ids of a standby's source, as of the last verification. */
export function sourceIdsOf({ sourceId, sourceIdentity, sourceAncestors = [] }: StandbyState): ClusterIds {
  return withAncestors({ clusterId: sourceId, identity: sourceIdentity }, sourceAncestors)
}

/**
 * Throws InvalidArgumentError if a source is the standby itself, through either API, or has the same cluster id.
 */
export function assertNotSelf({ clusterId }: Head, own: Uint8Array): void {
  const isSelf =
    clusterId.length === 8
      ? Buffer.from(clusterId).readBigUInt64BE() === int63Of(own)
      : isSame(clusterId, own)
  if (isSelf)
    throw new InvalidArgumentError(
      'the source is this cluster, or has the same name and members: start the standby with a different --cluster-name',
    )
}

/**
 * Throws DivergedError if a source is a different cluster or has been rolled back, and UnavailableError if that is
 * not known yet. Returns true if its identity proves that it is the same cluster.
 *
 * @param revision the standby's revision before the head was requested
 */
export function checkHead(head: Head, known: ClusterIds, revision: number): boolean {
  const relation = kinshipOf(head, known)
  if (relation === 'unconfirmed')
    throw new UnavailableError('the source has not confirmed its previous identity')
  if (relation !== 'same' && relation !== 'successor')
    throw new DivergedError('is another cluster than before')
  if (head.revision < revision)
    throw new DivergedError(`is back at revision ${head.revision}, before ${revision}`)
  return relation === 'same' && known.identity !== undefined
}

/**
 * Compares a source's keys with the standby's, at the standby's revision. Resolves to false if the comparison is
 * inconclusive, because the source has compacted that revision or an interrupted copy has left a mix of revisions.
 * Rejects with DivergedError if the keys differ, and with UnavailableError if the standby changes during the
 * comparison.
 *
 * Older etcd releases report no progress, so a standby that follows a quiet prefix stays at a revision that is soon
 * compacted. If the source still has exactly the standby's keys at its head, that also counts as proof.
 *
 * @param maxKeys stop after this many keys, for a quick check
 */
export async function hasSameKeys(
  source: Source,
  machine: StateMachine,
  head: Head,
  maxKeys = Infinity,
): Promise<boolean> {
  const { revision } = machine
  const isIncomplete = machine.archiveAndStandby.following?.copyingAfter !== undefined
  const compareAt = async (at: number): Promise<'compacted' | 'different' | 'same'> => {
    let count = 0
    try {
      for await (const { own, entry } of joinByKey(source.entries(at), machine, revision)) {
        if (++count > maxKeys) break
        if (!isEqual(own, entry) && !(isIncomplete && own === undefined)) return 'different'
      }
      return 'same'
    } catch (error) {
      if (error instanceof CompactedError) return 'compacted'
      throw error
    }
  }
  const outcome = await compareAt(revision)
  if (isIncomplete) return outcome === 'same'
  if (outcome === 'different') throw new DivergedError(`has other keys at revision ${revision}`)
  return outcome === 'same' || (await compareAt(head.revision)) === 'same'
}

/** The error for a source for which `hasSameKeys` is inconclusive. */
export function unverifiableError(revision: number): DivergedError {
  return new DivergedError(
    `cannot be compared with this standby at revision ${revision}, so it may have been restored or replaced`,
    'if the source is intact, repeat `balsa follow` with --recopy; otherwise promote the standby, or start a new one',
  )
}

/**
 * Rejects with DivergedError if a copy at `revision` would fail partway through, because the source has changes that
 * the standby missed.
 */
export async function assertCanCopy(source: Source, machine: StateMachine, revision: number): Promise<void> {
  const after = machine.archiveAndStandby.following?.copyingAfter ?? machine.revision
  for await (const { own, entry } of joinByKey(source.entries(revision), machine, machine.revision)) {
    if (
      entry !== undefined &&
      !isEqual(own, entry) &&
      entry.modRevision <= Math.max(after, own?.modRevision ?? 0)
    )
      throw new DivergedError(`has another history: it differs at revision ${entry.modRevision}`)
  }
}

/** A key's entries in the standby and in the source. At least one of them exists. */
export interface EntryPair {
  readonly own: KeyEntry | undefined
  readonly entry: KeyEntry | undefined
}

/**
 * Joins the source's entries with the standby's, in key order.
 *
 * @param revision if given, throws UnavailableError as soon as the standby moves past it
 */
export async function* joinByKey(
  entries: AsyncIterable<KeyEntry>,
  machine: StateMachine,
  revision?: number,
): AsyncIterable<EntryPair> {
  const assertUnchanged = (): void => {
    if (revision !== undefined && (machine.isBusy || machine.revision !== revision))
      throw new UnavailableError('the standby changed while it was being compared with its source')
  }
  const get = (key: Uint8Array): KeyEntry | undefined => (assertUnchanged(), machine.get(key))
  const keys = keysOf(machine)
  let key = keys.next().value
  for await (const entry of entries) {
    for (; key !== undefined && Buffer.compare(key, entry.key) <= 0; key = keys.next().value)
      if (!isSame(key, entry.key)) yield { own: get(key), entry: undefined }
    yield { own: get(entry.key), entry }
  }
  for (; key !== undefined; key = keys.next().value) yield { own: get(key), entry: undefined }
  assertUnchanged()
}

/** True if both entries exist and come from the same change. */
export function isEqual(own: KeyEntry | undefined, entry: KeyEntry | undefined): boolean {
  if (own === undefined || entry === undefined) return false
  return own.modRevision === entry.modRevision && own.lease === entry.lease && isSame(own.value, entry.value)
}

function* keysOf(machine: StateMachine): Generator<Uint8Array, undefined> {
  let keys = machine.keysFrom(NO_BYTES, PAGE_KEYS)
  for (; keys.length > 0; keys = machine.keysFrom(keyAfter(keys.at(-1)!), PAGE_KEYS)) yield* keys
}
