import type { Writable } from 'node:stream'
import type { Command } from 'commander'
import { type Invocation, writeLines } from '../../context.ts'
import { TextArgument } from '../../command-line.ts'
import { ExitCode, UnfinishedError, AlreadyExistsError, UsageError } from '../../failure.ts'
import { callOptions } from '../../global-options.ts'
import { printExitReason, printResult, withClient, type Call } from '../../with-client.ts'
import { showProgress } from '../../output/progress.ts'
import { interruptible } from '../../signals.ts'
import { addNotationOptions, decode, display, type NotationFlags, notationOf } from '../../input/values.ts'
import { DEFAULT_LIMITS, type ReadOptions } from '../../../client/calls/arguments.ts'
import type { Entry } from '../../../client/calls/results.ts'
import { keyRange } from '../../../client/keys/scan.ts'
import type { If, Operation } from '../../../client/keys/transaction.ts'
import { TimeoutError } from '../../../common/errors.ts'
import { KeyWarning } from '../../output/key-names.ts'
import { expiringAmong, ignoreEndedLease, type KeepTtlFlag, latest, liveLeases } from './lifetimes.ts'
import { forLater } from '../../../common/read-ahead.ts'
import { mayReadExtra } from './extra-reads.ts'

interface CopyFlags extends NotationFlags, KeepTtlFlag {
  readonly overwrite?: boolean
}

/** The verb forms that a command uses in its output. */
interface Verbs {
  readonly doing: 'copying' | 'moving'
  readonly done: 'copied' | 'moved'
}

/** Totals across all batches so far. */
interface Totals {
  keys: number
  bytes: number
  parts: number
  /** The revision of the last batch. */
  revision: number
}

const ZERO_TOTALS: Readonly<Totals> = Object.freeze({ keys: 0, bytes: 0, parts: 0, revision: 0 })

const COMMON_HELP = `
Both arguments are prefixes: \`jobs/ old/\` maps jobs/1 to old/1, and \`jobs old\` also maps jobs-1 to old-1.

If a destination key exists with a different value, nothing is written unless you pass --overwrite.
Up to 2,500 keys or about 2 MB are written atomically. Larger ranges are written in atomic batches.
After Ctrl-C or an error, run the command again to finish.`

/** `balsa copy FROM TO`: copies all keys under one prefix to another prefix. */
export function addCopy(program: Command, invocation: Invocation): void {
  const command = program
    .command('copy')
    .description('copy all keys under one prefix to another')
    .addHelpText(
      'after',
      `${COMMON_HELP}\nThe copy is a consistent snapshot, regardless of concurrent writes.`,
    )
  configureRelocation(command, invocation, { doing: 'copying', done: 'copied' })
}

/** `balsa move FROM TO`: moves all keys under one prefix to another prefix. */
export function addMove(program: Command, invocation: Invocation): void {
  const command = program
    .command('move')
    .description('move all keys under one prefix to another')
    .addHelpText(
      'after',
      `${COMMON_HELP}\nIf a key is modified during the move, its new value is moved.\n` +
        'Keys created during the move stay in place, and the command reports how many there are.',
    )
  configureRelocation(command, invocation, { doing: 'moving', done: 'moved' })
}

function configureRelocation(command: Command, invocation: Invocation, verbs: Verbs): void {
  command
    .addArgument(new TextArgument('<from>', 'source prefix, such as jobs/'))
    .argument('<to>', 'destination prefix')
    .option('--overwrite', 'overwrite existing destination keys')
    .option(
      '--keep-ttl',
      'attach each new key to the lease of its source, so that it expires at the same time',
    )
  addNotationOptions(command).action(async (from: string, to: string, flags: CopyFlags) => {
    const notation = notationOf(flags)
    const formatKey = (key: Uint8Array) => display(key, notation)
    const mapper = new PrefixMapper(decode(from, notation), decode(to, notation), formatKey)
    const written: Totals = { ...ZERO_TOTALS }
    try {
      await withClient(command, invocation, (call) =>
        interruptible(invocation.context.signals, async (stop) => {
          const relocator = new Relocator(call, mapper, {
            isMove: verbs.done === 'moved',
            overwrite: flags.overwrite ?? false,
            keepTtl: flags.keepTtl ?? false,
            stop,
            timeoutMs: call.options.timeoutMs,
            // A stale read might miss the write that made a transaction fail.
            calls: latest(call),
          })
          await relocate(relocator, call, verbs, written).finally(() => relocator.printWarnings())
          return await report(call, mapper, verbs, written)
        }),
      )
    } catch (error) {
      throw written.keys === 0
        ? error
        : new UnfinishedError(`${formatKeyCount(written.keys)} were ${verbs.done}`, error)
    }
  })
}

/** Checks all keys, then writes them. `written` is accurate even if this throws. */
async function relocate(relocator: Relocator, call: Call, { doing }: Verbs, written: Totals): Promise<void> {
  const { stderr } = call.invocation.context
  const found: Totals = { ...ZERO_TOTALS }
  await accumulate(relocator.check(), found, stderr, 'checking')
  written.revision = found.revision
  if (found.keys === 0) return
  if (found.parts > 1 && !call.options.json)
    await writeLines(
      stderr,
      `${doing} ${formatKeyCount(found.keys)} in batches: they do not fit in one transaction`,
    )
  await accumulate(relocator.write(found.revision, found.parts === 1), written, stderr, doing, found.bytes)
}

async function accumulate(
  parts: AsyncIterable<BatchResult>,
  totals: Totals,
  stderr: Writable,
  label: string,
  totalBytes = 0,
): Promise<void> {
  using progress = showProgress(stderr, label, totalBytes)
  for await (const { keys, bytes, revision } of parts) {
    totals.keys += keys
    totals.bytes += bytes
    totals.parts++
    totals.revision = revision
    progress.update(totals.bytes, totals.keys)
  }
}

/** Prints the result and returns the exit code. */
async function report(
  call: Call,
  mapper: PrefixMapper,
  { done }: Verbs,
  { keys, parts, revision }: Totals,
): Promise<number> {
  const prefix = mapper.from
  const left = done === 'moved' ? await call.client.count({ prefix }, callOptions(call.options)) : undefined
  const text = `${done} ${keys}${parts > 1 ? ` in ${parts} batches` : ''} (revision ${revision})`
  await printResult(call, { [done]: keys, parts, revision, left }, text)
  if (left)
    await printExitReason(
      call,
      `not moved: ${formatKeyCount(left)} created under ${mapper.formatKey(prefix)} during the move`,
    )
  if (keys > 0) return ExitCode.Ok
  await printExitReason(call, `no keys with the prefix ${mapper.formatKey(prefix)}`)
  return ExitCode.NotFound
}

function formatKeyCount(count: number): string {
  return `${count.toLocaleString('en')} ${count === 1 ? 'key' : 'keys'}`
}

/**
 * Maximum number of keys per batch. Each key uses four of the 10,000 conditions and operations allowed in a request.
 */
const MAX_BATCH_KEYS = 2500

/** Maximum batch size in bytes. The request limit is 4 MiB, unless the nodes are configured with a lower one. */
const MAX_BATCH_BYTES = 2 * 1024 * 1024

/** Upper bound on the bytes that an entry adds to a request, excluding its keys and value. */
const ENTRY_OVERHEAD = 160

/** Consecutive entries that fit in one transaction, as of one revision. */
interface Batch {
  readonly revision: number
  readonly entries: readonly Entry[]
  /** Total size of the keys and values. */
  readonly bytes: number
  /** The next key under the source prefix, or undefined if there is none. */
  readonly next: Uint8Array | undefined
}

/** An entry and its destination key. */
interface MappedEntry {
  readonly entry: Entry
  readonly name: Uint8Array
  /** The destination key's modRevision if it already exists with the same value, otherwise 0. */
  readonly existingRevision: number
  readonly existingLease?: string | undefined
}

/** A batch that has been checked or written. */
interface BatchResult {
  readonly keys: number
  readonly bytes: number
  /** The revision that was read or, for a written batch, the revision of its transaction. */
  readonly revision: number
}

interface RelocatorOptions {
  /** Delete each source key in the transaction that writes its destination key. */
  readonly isMove: boolean
  /** Overwrite existing destination keys. */
  readonly overwrite: boolean
  /** Attach each destination key to the lease of its source. */
  readonly keepTtl: boolean
  /** Aborts the operation between batches. */
  readonly stop: AbortSignal
  /** How long to retry a batch that keeps conflicting with concurrent writes. */
  readonly timeoutMs: number
  readonly calls: ReadOptions
}

/**
 * Copies or moves all keys under a prefix in batches. Each batch is one transaction, conditional on its keys being
 * unchanged since they were read. No concurrent write is lost, and an interruption never leaves a partial batch.
 */
class Relocator {
  readonly #call: Call
  readonly #mapper: PrefixMapper
  readonly #options: RelocatorOptions
  /** The exclusive upper bound of the source prefix, or undefined if it is unbounded. */
  readonly #end: Uint8Array | undefined
  readonly #dropped = new KeyWarning(
    (keys) =>
      `${keys} will not expire, unlike the source. With --keep-ttl, such keys keep their TTL or lease`,
  )
  readonly #madePermanent = new KeyWarning(
    (keys) => `${keys} will no longer expire, because the source has no TTL or lease`,
  )
  readonly #ended = new KeyWarning((keys) => `skipped ${keys} whose lease ended during the copy`)
  #prefetched: { readonly start: Uint8Array; readonly batch: Promise<Batch> } | undefined

  constructor(call: Call, mapper: PrefixMapper, options: RelocatorOptions) {
    this.#call = call
    this.#mapper = mapper
    this.#options = options
    this.#end = keyRange({ prefix: mapper.from }, DEFAULT_LIMITS).to
  }

  /**
   * Reads all keys at one revision without writing anything. Yields each batch.
   * @throws AlreadyExistsError or UsageError if a destination key cannot be written
   */
  async *check(): AsyncGenerator<BatchResult> {
    let revision: number | undefined
    let start: Uint8Array | undefined = this.#mapper.from
    while (start !== undefined) {
      const batch: Batch = await this.#read(start, MAX_BATCH_KEYS, revision)
      await this.#prefetchAfter(batch)
      await this.#mapKeys(batch.entries)
      yield { keys: batch.entries.length, bytes: batch.bytes, revision: batch.revision }
      revision = batch.revision
      start = batch.next
    }
  }

  /**
   * Writes the checked keys to their destinations and yields each batch. A copy uses the values from the checked
   * revision. A move uses the current values, and skips keys created since the check.
   *
   * @param checkedRevision the revision that was checked
   * @param isAtomic all keys fit in one batch, which must not be split
   */
  async *write(checkedRevision: number, isAtomic: boolean): AsyncGenerator<BatchResult> {
    const { isMove, timeoutMs } = this.#options
    let maxKeys = MAX_BATCH_KEYS
    let deadline = performance.now() + timeoutMs
    let start: Uint8Array | undefined = this.#mapper.from
    while (start !== undefined) {
      const batch: Batch = await this.#read(
        start,
        maxKeys,
        isMove ? undefined : checkedRevision,
        checkedRevision,
      )
      // A move needs current values, and smaller batches are a sign of conflicts.
      if (!isMove && maxKeys === MAX_BATCH_KEYS) await this.#prefetchAfter(batch)
      if (batch.entries.length > 0) {
        const result = await this.#writeBatch(batch).catch(ignoreEndedLease)
        if (result === undefined) {
          if (performance.now() > deadline) throw this.#contentionError(batch)
          // A smaller batch is less likely to change between the read and the write.
          if (!isAtomic) maxKeys = Math.ceil(batch.entries.length / 2)
          continue
        }
        yield result
      }
      start = batch.next
      maxKeys = Math.min(2 * maxKeys, MAX_BATCH_KEYS)
      deadline = performance.now() + timeoutMs
    }
  }

  /** Reports the lifetimes that the written batches have lost. */
  async printWarnings(): Promise<void> {
    for (const warning of [this.#dropped, this.#madePermanent, this.#ended])
      await warning.print(this.#call.invocation.context)
  }

  /** Starts reading the next full batch at the same revision. */
  async #prefetchAfter({ next, revision }: Batch): Promise<void> {
    if (next === undefined || !(await mayReadExtra(this.#call).catch(() => false))) return
    this.#prefetched = { start: next, batch: forLater(this.#read(next, MAX_BATCH_KEYS, revision)) }
  }

  /**
   * Reads as many entries from `start` as fit in one transaction.
   *
   * @param revision the revision to read, or undefined for the latest
   * @param maxCreateRevision skips keys created after this revision
   */
  async #read(
    start: Uint8Array,
    maxKeys: number,
    revision: number | undefined,
    maxCreateRevision = Infinity,
  ): Promise<Batch> {
    const { calls, stop } = this.#options
    stop.throwIfAborted()
    const prefetched = this.#prefetched
    this.#prefetched = undefined
    if (prefetched?.start === start) return await prefetched.batch
    const limit = maxKeys + 1
    const range = { from: start, to: this.#end }
    const scan = this.#call.client.scan(range, { ...calls, revision, limit, pageSize: limit })
    const entries: Entry[] = []
    let next: Uint8Array | undefined
    let keys = 0
    let bytes = 0
    let remainingBytes = MAX_BATCH_BYTES
    for await (const entry of scan) {
      const { key, value, createRevision } = entry
      // The source and destination keys appear in the request up to seven times.
      remainingBytes -= value.length + 7 * (key.length + this.#mapper.to.length) + ENTRY_OVERHEAD
      if (keys === maxKeys || (remainingBytes < 0 && keys > 0)) {
        next = key
        break
      }
      keys++
      bytes += key.length + value.length
      if (createRevision <= maxCreateRevision) entries.push(entry)
    }
    return { revision: scan.revision!, entries, bytes, next }
  }

  /**
   * Computes the destination keys and notes which already exist with the same value, so that an interrupted copy can
   * be rerun.
   * @throws AlreadyExistsError if one has a different value or, with `keepTtl`, lease, and `overwrite` is off
   */
  async #mapKeys(entries: readonly Entry[]): Promise<MappedEntry[]> {
    const mapper = this.#mapper
    const mapped = entries.map((entry) => ({
      entry,
      name: mapper.destinationOf(entry.key),
      existingRevision: 0,
      existingLease: undefined as string | undefined,
    }))
    const [first, last] = [mapped[0]?.name, mapped.at(-1)?.name]
    if (this.#options.overwrite || first === undefined || last === undefined) return mapped
    const byName = new Map(mapped.map((each) => [toMapKey(each.name), each]))
    // The destination keys sort in the same order as the source keys.
    for (const range of [{ from: first, to: last }, { key: last }]) {
      for await (const { key, value, modRevision, lease } of this.#call.client.scan(
        range,
        this.#options.calls,
      )) {
        const match = byName.get(toMapKey(key))
        if (match === undefined) continue
        if (Buffer.compare(value, match.entry.value) !== 0) throw this.#alreadyExistsError(match, 'value')
        if (this.#options.keepTtl && lease !== match.entry.lease)
          throw this.#alreadyExistsError(match, 'TTL or lease')
        match.existingLease = lease
        match.existingRevision = modRevision
      }
    }
    return mapped
  }

  /** Returns undefined if a key has changed since it was read. */
  async #writeBatch(batch: Batch): Promise<BatchResult | undefined> {
    const { isMove, overwrite, keepTtl, calls } = this.#options
    // A copy reads a snapshot, whose leases may have ended since.
    const leases = keepTtl && !isMove ? await liveLeases(batch.entries, this.#call) : undefined
    const hasEnded = ({ lease }: Entry): boolean => lease !== undefined && leases?.has(lease) === false
    const mapped = await this.#mapKeys(batch.entries.filter((entry) => !hasEnded(entry)))
    const permanent = mapped.filter(({ entry }) => entry.lease === undefined).map(({ name }) => name)
    const madePermanent = overwrite ? await expiringAmong(permanent, this.#call) : []
    const conditions: If[] = []
    const operations: Operation[] = []
    for (const { entry, name, existingRevision } of mapped) {
      if (isMove) {
        conditions.push({ key: entry.key, modRevision: entry.modRevision })
        operations.push({ delete: entry.key })
      }
      if (!overwrite) conditions.push({ key: name, modRevision: existingRevision })
      if (existingRevision === 0)
        operations.push({ put: name, value: entry.value, ...(keepTtl && { leaseId: entry.lease }) })
    }
    const { succeeded, revision } = await this.#call.client.transaction(
      { if: conditions, then: operations },
      calls,
    )
    if (!succeeded) return undefined
    for (const { entry, name, existingLease } of mapped)
      if (!keepTtl && entry.lease !== undefined && existingLease === undefined) this.#dropped.add(name)
    for (const name of madePermanent) this.#madePermanent.add(name)
    for (const { key } of batch.entries.filter(hasEnded)) this.#ended.add(key)
    return { keys: mapped.length, bytes: batch.bytes, revision }
  }

  #alreadyExistsError({ entry, name }: MappedEntry, difference: string): AlreadyExistsError {
    const [sourceKey, destinationKey] = [this.#mapper.formatKey(entry.key), this.#mapper.formatKey(name)]
    return new AlreadyExistsError(
      `${destinationKey} already exists with a different ${difference} than ${sourceKey}; use --overwrite to replace it`,
    )
  }

  #contentionError({ entries }: Batch): TimeoutError {
    const first = this.#mapper.formatKey(entries[0]!.key)
    return new TimeoutError(`the keys starting at ${first} are being modified faster than they can be moved`)
  }
}

/** A string for use as a Map key: equal bytes give equal strings. */
function toMapKey(key: Uint8Array): string {
  return Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')
}

/** Maps keys under one prefix to keys under another. */
class PrefixMapper {
  readonly from: Uint8Array
  readonly to: Uint8Array
  /** Formats a key for a message. */
  readonly formatKey: (key: Uint8Array) => string

  /** @throws UsageError if a prefix is empty, or if the destination keys would be under the source prefix */
  constructor(from: Uint8Array, to: Uint8Array, formatKey: (key: Uint8Array) => string) {
    this.from = from
    this.to = to
    this.formatKey = formatKey
    // For example, `balsa move "$A" "$B"` in a script where one variable is unset.
    if (from.length === 0 || to.length === 0)
      throw new UsageError('the source and destination prefixes must not be empty')
    if (Buffer.compare(from, to) === 0)
      throw new UsageError('the source and destination prefixes are the same')
    if (startsWith(to, from))
      throw new UsageError(
        `the destination must not start with the source prefix, or every new key would be under ${this.formatKey(from)} too: use an intermediate prefix`,
      )
  }

  /**
   * Returns the destination key for a key that starts with `from`.
   * @throws UsageError if the result is too long, or still starts with `from`, so that a second run would map it
   *   again
   */
  destinationOf(key: Uint8Array): Uint8Array {
    const name = Buffer.concat([this.to, key.subarray(this.from.length)])
    const { maxKeyBytes } = DEFAULT_LIMITS
    if (name.length > maxKeyBytes)
      throw new UsageError(
        `the destination key for ${this.formatKey(key)} would be ${name.length} bytes long; the maximum is ${maxKeyBytes}`,
      )
    if (startsWith(name, this.from))
      throw new UsageError(
        `the destination key for ${this.formatKey(key)} would still start with ${this.formatKey(this.from)}: use an intermediate prefix`,
      )
    return name
  }
}

function startsWith(key: Uint8Array, prefix: Uint8Array): boolean {
  return Buffer.compare(key.subarray(0, prefix.length), prefix) === 0
}
