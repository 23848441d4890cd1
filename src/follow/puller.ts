import type { Logger } from 'pino'
import { CompactedError, InvalidArgumentError, RestoredError } from '../errors.ts'
import { isOfSource } from '../kv/standby.ts'
import type { StateMachine } from '../kv/types.ts'
import type { Replica } from '../replica/replica.ts'
import type { Clock } from '../clock.ts'
import { toError } from '../wire/error-detail.ts'
import { LARGEST_REQUEST_BYTES } from '../wire/message-size.ts'
import type { Following, MirroringChange, MirroringChangeOf } from '../wire/mirroring.ts'
import { NO_BYTES } from '../wire/protobuf.ts'
import { keyAfter } from '../wire/range.ts'
import { EMPTY_RECORD, type RecordedLease, revisionRecord } from '../wire/revision-record.ts'
import type { KeyEntry } from '../wire/types.ts'
import { BATCH_BYTES, type Head, type Source } from './source.ts'

/** The most keys in one part of a copy, which is applied in one turn. */
const PART_KEYS = 2000
/** The number of keys that are compared to recognise the source. */
const SAMPLE_KEYS = 100
/** The interval at which the source is asked for its revision, and for leases that have ended, in milliseconds. */
const ASK_MS = 1000

interface PullerParts {
  readonly replica: Pick<Replica, 'machine' | 'store'>
  readonly source: Source
  readonly clock: Clock
  readonly logger: Logger
  /** Called when the source answers: it was at this revision at that time. */
  readonly heard: (revision: number, at: number) => void
  /** Called when changes have arrived, or none were due. An answer alone does not end a stall: the copy may fail each time. */
  readonly advanced: () => void
}

/**
 * Takes a source's changes into the log of a standby, for as long as one connection lasts. Its only position is the store's
 * revision, which moves in the same entry as the keys. So the next one, on any node, neither loses nor repeats a change.
 */
export class Puller {
  readonly #parts: PullerParts

  constructor(parts: PullerParts) {
    this.#parts = parts
  }

  /** Runs until something fails or the source is closed, and rejects with the reason. */
  async run(following: Following): Promise<never> {
    const { replica, source, logger } = this.#parts
    const { clusterId } = await recognise(source, replica.machine)
    if (!isSame(clusterId, following.sourceId))
      await this.#propose({ ...following, type: 'follow', sourceId: clusterId })
    if (following.copyingAfter !== undefined) await this.#copy(await this.#head(clusterId))
    for (;;) {
      try {
        await this.#replay(clusterId)
      } catch (error) {
        if (!(error instanceof CompactedError)) throw error
        const revision = await this.#head(clusterId)
        logger.warn({ why: error.message }, 'copying the source again')
        await this.#copy(revision)
      }
    }
  }

  /** The source's revision. Rejects if its endpoints have begun to lead elsewhere. */
  async #head(clusterId: Uint8Array): Promise<number> {
    const { replica, source, clock, heard } = this.#parts
    const at = clock.now()
    const head = await source.head()
    if (!isSame(head.clusterId, clusterId) || head.revision < replica.machine.revision)
      throw new RestoredError('the source was restored or replaced')
    heard(head.revision, at)
    return head.revision
  }

  async #replay(clusterId: Uint8Array): Promise<void> {
    const { replica, source, clock } = this.#parts
    let askedAt = clock.now()
    for await (const batch of source.changesAfter(replica.machine.revision)) {
      const huge = batch.find((record) => revisionRecord.sizeOf(record) > LARGEST_REQUEST_BYTES)
      if (huge !== undefined) throw new CompactedError(`revision ${huge.revision} is too large for one entry`)
      const [first, ...rest] = batch
      if (first !== undefined) {
        const leases = await this.#leasesOf(batch.flatMap(({ changes }) => changes))
        await this.#propose({ type: 'replay', records: [{ ...first, leases }, ...rest] })
      }
      if (clock.now() - askedAt < ASK_MS) continue
      await this.#head(clusterId)
      await this.#endLeases()
      this.#parts.advanced()
      askedAt = clock.now()
    }
  }

  /** Makes the keys those of the source at a revision. Only differences are written, so a second attempt costs less. */
  async #copy(revision: number): Promise<void> {
    const { replica, source, logger } = this.#parts
    const part = (fields: Partial<MirroringChangeOf<'copy'>>): Promise<void> =>
      this.#propose({
        type: 'copy',
        revision,
        entries: [],
        leases: [],
        deleted: [],
        isLast: false,
        ...fields,
      })
    const stale: Uint8Array[] = []
    const changed = differences(source.entries(revision), replica.machine, stale)
    for await (const entries of inParts(changed, ({ key, value }) => key.length + value.length))
      await part({ entries, leases: await this.#leasesOf(entries) })
    for await (const deleted of inParts(stale, ({ length }) => length)) await part({ deleted })
    await part({ isLast: true })
    logger.info({ revision }, 'the copy of the source is complete')
  }

  #leasesOf(changes: readonly { readonly lease: bigint }[]): Promise<RecordedLease[]> {
    const ids = new Set(changes.map(({ lease }) => lease))
    ids.delete(0n)
    return this.#parts.source.leases([...ids])
  }

  /** The end of a lease shows in the history only as deletions, so this asks about those that have lost their keys. */
  async #endLeases(): Promise<void> {
    const { replica, source } = this.#parts
    const { leases, mirroring, revision } = replica.machine
    const ended = new Set<bigint>()
    for (const lease of leases.all())
      if (lease.size === 0 && isOfSource(mirroring, lease)) ended.add(lease.id)
    for (const { id } of await source.leases([...ended])) ended.delete(id)
    if (ended.size > 0)
      await this.#propose({
        type: 'replay',
        records: [{ ...EMPTY_RECORD, revision, endedLeases: [...ended] }],
      })
  }

  async #propose(change: MirroringChange): Promise<void> {
    const result = await this.#parts.replica.store.mirror(change)
    if ('code' in result) throw toError(result, { write: false })
    this.#parts.advanced()
  }
}

/**
 * Resolves to the head of a source that continues the history of this store. Rejects with InvalidArgumentError if it does not: then
 * the standby may have the only copy of some changes, and only an operator may give them up.
 */
export async function recognise(source: Source, machine: StateMachine): Promise<Head> {
  const {
    revision,
    mirroring: { following },
  } = machine
  const head = await source.head()
  if (following === undefined || revision <= 1) return head
  const diverged = (why: string): Error =>
    new InvalidArgumentError(
      `the source ${why}. This cluster keeps its data: promote it, or follow with a new one`,
    )
  const isRestored = head.ancestors.some((id) => isSame(id, following.sourceId))
  if (!isRestored && !isSame(head.clusterId, following.sourceId))
    throw diverged('is another cluster than before')
  if (head.revision < revision) throw diverged(`is back at revision ${head.revision}, before ${revision}`)
  try {
    // A cluster that was founded again under the same name has the same id, but other keys.
    let count = 0
    for await (const entry of source.entries(revision)) {
      const hasMoved = machine.revision !== revision || machine.isBusy
      if (hasMoved || following.copyingAfter !== undefined || ++count > SAMPLE_KEYS) break
      if (!has(machine, entry)) throw diverged(`has other keys at revision ${revision}`)
    }
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error
    if (isRestored) throw diverged(`was restored, and does not have revision ${revision}`)
  }
  return head
}

/** Yields the entries that the store lacks, and adds the keys to `stale` that only the store has. */
async function* differences(
  entries: AsyncIterable<KeyEntry>,
  machine: StateMachine,
  stale: Uint8Array[],
): AsyncIterable<KeyEntry> {
  const keys = keysOf(machine)
  let own = keys.next().value
  for await (const entry of entries) {
    for (; own !== undefined && Buffer.compare(own, entry.key) <= 0; own = keys.next().value)
      if (!isSame(own, entry.key)) stale.push(own)
    if (!has(machine, entry)) yield entry
  }
  for (; own !== undefined; own = keys.next().value) stale.push(own)
}

function* keysOf(machine: StateMachine): Generator<Uint8Array, undefined> {
  let keys = machine.keysFrom(NO_BYTES, PART_KEYS)
  for (; keys.length > 0; keys = machine.keysFrom(keyAfter(keys.at(-1)!), PART_KEYS)) yield* keys
}

async function* inParts<Item>(
  items: AsyncIterable<Item> | Iterable<Item>,
  sizeOf: (item: Item) => number,
): AsyncIterable<Item[]> {
  const part: Item[] = []
  let bytes = 0
  for await (const item of items) {
    bytes += sizeOf(item)
    if (part.push(item) < PART_KEYS && bytes < BATCH_BYTES) continue
    yield part.splice(0)
    bytes = 0
  }
  if (part.length > 0) yield part
}

function has(machine: StateMachine, { key, value, modRevision }: KeyEntry): boolean {
  const own = machine.get(key)
  return own?.modRevision === modRevision && isSame(own.value, value)
}

function isSame(one: Uint8Array, other: Uint8Array): boolean {
  return Buffer.compare(one, other) === 0
}
