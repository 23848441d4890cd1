import type { Clock } from '../../common/clock.ts'
import { AbortedError, type BalsaError, InvalidArgumentError } from '../../common/errors.ts'
import { mayBeFast } from '../../wire/exchange/fast-writes.ts'
import type { LeaseQuery, LeaseStatus } from '../../wire/keys/leases.ts'
import { type RangeQuery, WHOLE_RANGE } from '../../wire/keys/range.ts'
import type { ReadResult } from '../../wire/keys/reads.ts'
import { type AccessTable, accessTable } from '../../wire/access/access-control.ts'
import { type CommandResult, type KeyEntry, NO_STEPS, type Operation } from '../../wire/types.ts'
import {
  type CallOptions,
  type CasOptions,
  type FastOptions,
  type IncrementOptions,
  checkConsistency,
  checkCount,
  checkFailFast,
  checkOptions,
  checkRequestSize,
  checkRevision,
  checkTimeout,
  type LeaseOptions,
  type PutOptions,
  type ReadOptions,
  signalOf,
  type SizeLimits,
  type WriteOptions,
} from './arguments.ts'
import { type CallBody, requestBytes } from '../dispatch/calls.ts'
import { promiseOf, resultOf } from './promise.ts'
import type { Dispatcher } from '../dispatch/dispatcher.ts'
import { keyRange, PagedScan, type PageSource, type Range, type ScanOptions } from '../keys/scan.ts'
import { operationOf } from '../keys/transaction.ts'
import type { TimesQuery } from '../../wire/keys/times.ts'
import { checkAt, readWithTimes, type TimesOptions, type TimesSource } from '../keys/times.ts'
import { withTtl } from '../keys/ttl.ts'
import { isPaced } from './pacing.ts'
import { definitionOf } from '../../wire/commands/table.ts'
import { PAGE_SIZER } from '../keys/page-growth.ts'

/**
 * Lists all option names of a call. The type catches any omission, which would make `checkOptions` reject a valid
 * option.
 */
function namesOf<Options>(names: Readonly<Record<keyof Options, true>>): ReadonlySet<string> {
  return new Set(Object.keys(names))
}

/** Writes are always linearizable. They accept `consistency` so that reads and writes can share their options. */
type SharedOptions = Omit<ReadOptions, 'revision' | 'at' | 'times'>
const SHARED = { timeoutMs: true, signal: true, failFast: true, consistency: true } as const
const WRITE_OPTIONS = namesOf<SharedOptions>(SHARED)
const PUT_MANY_OPTIONS = namesOf<SharedOptions & LeaseOptions & FastOptions>({
  ...SHARED,
  leaseId: true,
  ttlMs: true,
  fast: true,
})
const ONE_KEY_OPTIONS = {
  delete: namesOf<SharedOptions & WriteOptions & FastOptions>({ ...SHARED, previous: true, fast: true }),
  cas: namesOf<SharedOptions & CasOptions>({ ...SHARED, leaseId: true, previous: true, ttlMs: true }),
  increment: namesOf<SharedOptions & IncrementOptions>({ ...SHARED, ttlMs: true, min: true, max: true }),
  put: namesOf<SharedOptions & PutOptions & FastOptions>({
    ...SHARED,
    leaseId: true,
    previous: true,
    ttlMs: true,
    fast: true,
  }),
}
const READ = { ...SHARED, revision: true, at: true, times: true } as const
const READ_OPTIONS = namesOf<ReadOptions>(READ)
const SCAN_OPTIONS = namesOf<Omit<ScanOptions, typeof PAGE_SIZER>>({
  after: true,
  limit: true,
  reverse: true,
  keysOnly: true,
  pageSize: true,
  ...READ,
})

/** The default maximum number of entries per scan page. */
const DEFAULT_PAGE_SIZE = 1000

/** True if a fast write is requested. Throws InvalidArgumentError if it is combined with an incompatible option. */
function isFast(options: Partial<FastOptions & LeaseOptions> | undefined, operation: Operation): boolean {
  if (options?.fast !== true) return false
  if (mayBeFast(operation) && options.ttlMs === undefined) return true
  throw new InvalidArgumentError('fast cannot be combined with previous, leaseId or ttlMs')
}

/** Validates call options and passes the calls to the dispatcher. */
export class Requests {
  readonly clock: Clock
  readonly timeoutMs: number
  /** The default of the option. */
  readonly failFast: boolean
  readonly #dispatcher: Dispatcher
  readonly #limits: SizeLimits
  readonly #outlivesClose: boolean

  constructor(
    dispatcher: Dispatcher,
    clock: Clock,
    timeoutMs: number,
    limits: SizeLimits,
    failFast: boolean,
    outlivesClose = false,
  ) {
    this.failFast = failFast
    this.#dispatcher = dispatcher
    this.clock = clock
    this.timeoutMs = timeoutMs
    this.#limits = limits
    this.#outlivesClose = outlivesClose
  }

  get waitsForRateLimit(): boolean {
    return this.#dispatcher.waitsForRateLimit
  }

  /** For the library's own calls on behalf of tasks. They keep working after `close`, until the last task has ended. */
  outlivingClose(): Requests {
    return new Requests(this.#dispatcher, this.clock, this.timeoutMs, this.#limits, false, true)
  }

  /** For the library's own calls on behalf of locks and watches, which wait out an outage. */
  withoutFailFast(): Requests {
    return new Requests(
      this.#dispatcher,
      this.clock,
      this.timeoutMs,
      this.#limits,
      false,
      this.#outlivesClose,
    )
  }

  /** Starts a write. Throws InvalidArgumentError. */
  write(
    operation: Operation,
    options: CallOptions | undefined,
    complete: (result: CommandResult) => void,
    reject: (error: BalsaError) => void,
    onSend?: () => void,
  ): void {
    const known = operation.type === 'putMany' ? PUT_MANY_OPTIONS : WRITE_OPTIONS
    const checked = checkOptions(options, known)
    const body = { type: 'write', operation, fast: isFast(checked, operation), complete, onSend } as const
    // Nodes reject an empty putMany. An empty transaction changes nothing, and returns the current revision.
    const isEmpty = operation.type === 'putMany' && operation.puts.length === 0
    this.#submit(
      definitionOf(operation).hookName,
      isEmpty ? { ...body, operation: operationOf(NO_STEPS, this.#limits), fast: false } : body,
      checked,
      reject,
    )
  }

  /** Starts a single-key write, which may request the previous entry. Throws InvalidArgumentError. */
  writeOne(
    operation: Extract<Operation, { readonly type: 'put' | 'delete' | 'cas' | 'increment' }>,
    options: WriteOptions | undefined,
    complete: (result: CommandResult) => void,
    reject: (error: BalsaError) => void,
  ): void {
    const checked = checkOptions(options, ONE_KEY_OPTIONS[operation.type])
    this.#submit(
      definitionOf(operation).hookName,
      { type: 'write', operation, fast: isFast(checked, operation), complete },
      checked,
      reject,
    )
  }

  /** Looks up or renews leases on the leader. */
  queryLeases(
    leases: LeaseQuery,
    timeoutMs: number,
    complete: (statuses: readonly LeaseStatus[], more: boolean) => void,
    reject: (error: BalsaError) => void,
    options?: Omit<CallOptions, 'timeoutMs'>,
  ): void {
    const completed = ({ rest }: ReadResult): void => complete(rest?.leases ?? [], rest?.more === true)
    const request = { keys: [], leases, consistency: 'linearizable', revision: 0 } as const
    const body: CallBody = {
      type: 'read',
      ...request,
      failFast: this.#failsFast(options),
      complete: completed,
    }
    this.#dispatcher.submit(
      leases.renew ? 'renewLeases' : 'leases',
      body,
      requestBytes(body),
      timeoutMs,
      signalOf(options),
      reject,
      this.#outlivesClose,
    )
  }

  /** Reads all users and roles, or only the caller's own. */
  queryAccessControl(
    own: boolean | undefined,
    timeoutMs: number,
    complete: (rights: AccessTable) => void,
    reject: (error: BalsaError) => void,
    options?: Omit<CallOptions, 'timeoutMs'>,
  ): void {
    const completed = ({ rest }: ReadResult): void => complete(rest?.rights ?? accessTable.missing())
    const request = { keys: [], rights: true, own, consistency: 'linearizable', revision: 0 } as const
    const body: CallBody = {
      type: 'read',
      ...request,
      failFast: this.#failsFast(options),
      complete: completed,
    }
    this.#dispatcher.submit('rights', body, requestBytes(body), timeoutMs, signalOf(options), reject)
  }

  /** Queries the table of times. Throws InvalidArgumentError. */
  readTimes(
    times: TimesQuery,
    options: TimesOptions | undefined,
    complete: (result: ReadResult) => void,
    reject: (error: BalsaError) => void,
    waitsForRateLimit = false,
  ): void {
    const consistency = checkConsistency(options?.consistency ?? 'linearizable')
    this.#submit(
      'times',
      { type: 'read', keys: [], times, consistency, revision: 0, waitsForRateLimit, complete },
      options,
      reject,
    )
  }

  /** Starts a read of keys or a range. Hooks see it as `name`, if there is one. Throws InvalidArgumentError. */
  read(
    name: string | undefined,
    keys: Uint8Array[],
    range: RangeQuery | undefined,
    options: ReadOptions | undefined,
    complete: (result: ReadResult) => void,
    reject: (error: BalsaError) => void,
    waitsForRateLimit = false,
  ): void {
    checkOptions(options, READ_OPTIONS)
    if (options?.at !== undefined || options?.times)
      return void this.#readWithTimes(name, keys, range, options, waitsForRateLimit).then(complete, reject)
    const consistency = checkConsistency(options?.consistency ?? 'linearizable')
    const revision = options?.revision === undefined ? 0 : checkRevision(options.revision)
    const body: CallBody = { type: 'read', keys, range, consistency, revision, waitsForRateLimit, complete }
    this.#submit(name, body, options, reject)
  }

  #readWithTimes(
    name: string | undefined,
    keys: Uint8Array[],
    range: RangeQuery | undefined,
    options: ReadOptions,
    waitsForRateLimit: boolean,
  ): Promise<ReadResult> {
    const read = (plain: ReadOptions): Promise<ReadResult> =>
      new Promise((resolve, reject) =>
        this.read(name, keys, range, plain, resolve, reject, waitsForRateLimit),
      )
    const source: TimesSource = {
      clock: this.clock,
      timeoutMs: this.timeoutMs,
      waitsForRateLimit: waitsForRateLimit || this.waitsForRateLimit,
      readTimes: (...args) => this.readTimes(...args, waitsForRateLimit),
    }
    return readWithTimes(source, { ...options }, read)
  }

  /**
   * Reads a range page by page. The caller has applied the option `after` to it.
   *
   * @param method the client method's name, for errors
   * @param overrides query fields that the method itself sets
   * @param convert converts an entry to the item that the caller receives
   */
  scan<Item>(
    method: string,
    range: Range,
    options: ScanOptions | undefined,
    overrides: Partial<RangeQuery>,
    convert: (entry: KeyEntry) => Item,
  ): PagedScan<Item> {
    const {
      limit,
      reverse = false,
      keysOnly = false,
      pageSize,
      [PAGE_SIZER]: sizer,
      ...readOptions
    } = { ...checkOptions(options, SCAN_OPTIONS), after: undefined }
    const query = {
      ...WHOLE_RANGE,
      ...keyRange(range, this.#limits),
      reverse,
      keysOnly,
      limit: checkCount('pageSize', pageSize ?? DEFAULT_PAGE_SIZE),
      ...overrides,
    }
    const revision = readOptions.revision === undefined ? 0 : checkRevision(readOptions.revision)
    const atMs = checkAt(readOptions)
    if (atMs !== undefined) readOptions.at = new Date(atMs)
    // A method that yields bare keys has no place for times.
    const times = readOptions.times && !overrides.keysOnly
    const read: PageSource['read'] = (page, at, isFirst) =>
      promiseOf(method, undefined, (resolve, reject) => {
        // One page can exceed a byte limit for longer than the default timeout, so no attempt would get past it.
        const waits = !isFirst && readOptions.timeoutMs === undefined
        this.read(
          // Hooks see both as `keys`.
          method === 'keyTexts' ? 'keys' : method,
          [],
          page,
          { ...readOptions, times, ...(at > 0 && { revision: at, at: undefined }) },
          resolve,
          reject,
          waits,
        )
      })
    const assertActive = (): void => this.assertActive(readOptions.signal)
    return new PagedScan(
      { read, assertActive: () => resultOf(method, assertActive) },
      query,
      limit === undefined ? Infinity : checkCount('limit', limit),
      revision,
      convert,
      sizer,
    )
  }

  /** For iterators, which must not go on with what they have already received. Throws AbortedError. */
  assertActive(signal: AbortSignal | undefined): void {
    if (signal?.aborted) throw new AbortedError('the call was aborted', { cause: signal.reason })
    if (this.#dispatcher.closed && !this.#outlivesClose) throw new AbortedError('the client is closed')
  }

  #failsFast(options: CallOptions | undefined): boolean {
    return checkFailFast(options?.failFast ?? this.failFast)
  }

  #submit(
    name: string | undefined,
    original: CallBody,
    options: LeaseOptions | undefined,
    reject: (error: BalsaError) => void,
  ): void {
    let request = isPaced(options) ? { ...original, waitsForRateLimit: true } : original
    if (this.#failsFast(options)) request = { ...request, failFast: true }
    const body = withTtl(request, options?.ttlMs, this.#limits, reject)
    const timeoutMs = options?.timeoutMs === undefined ? this.timeoutMs : checkTimeout(options.timeoutMs)
    const signal = signalOf(options)
    const size = checkRequestSize(requestBytes(body), this.#limits)
    const isEmpty =
      body.type === 'read' && body.keys.length === 0 && body.range === undefined && body.times === undefined
    if (isEmpty && !this.#dispatcher.closed && !signal?.aborted) body.complete({ revision: 0, entries: [] })
    else this.#dispatcher.submit(name, body, size, timeoutMs, signal, reject, this.#outlivesClose)
  }
}
