import { InvalidArgumentError, TimeoutError, UnavailableError } from '../../common/errors.ts'
import {
  type Bytes,
  CALL_OPTIONS,
  type CallOptions,
  type CasCondition,
  type CasOptions,
  checkFunction,
  checkOptions,
  checkTimeout,
  type LeaseOptions,
  readKeys,
  signalOf,
  type Value,
  valueBytes,
} from '../calls/arguments.ts'
import type { CasResult, Entry } from '../calls/results.ts'
import { Backoff } from '../calls/retry.ts'
import { pause, type Runtime } from '../network/runtime.ts'
import type { TransactionBody, TransactionResult } from './transaction.ts'
import { type Lines, Place } from './update-lines.ts'
import { CompositeCall } from '../calls/composite-call.ts'
import type { Namespace } from '../calls/namespace.ts'
import { paced } from '../calls/pacing.ts'

/** Computes a key's new value from its current entry. Return undefined to leave the key unchanged. */
export type Update = (current: Entry | undefined) => Value | undefined | Promise<Value | undefined>

/** The new value of each key, in order: undefined leaves it unchanged, and null deletes it. */
export type NewValues = readonly (Value | null | undefined)[]

/** Computes the new values of several keys from their entries. Return undefined to change nothing. */
export type UpdateMany = (
  current: (Entry | undefined)[],
) => NewValues | undefined | Promise<NewValues | undefined>

/** The result of `update` for a function that returns `New`. */
export type Updated<New> = undefined extends New
  ? { revision: number; value?: NonNullable<New> }
  : { revision: number; value: New }

/** The result of `updateMany`. It has no values if nothing was written. */
export interface UpdatedMany<New> {
  revision: number
  values?: NonNullable<New>
}

/** Like `ResultFor`: a variable that holds the result of one update can be assigned that of another. */
export type UpdateResultFor<Exact, Target, General> = [Exact] extends [Target]
  ? Exact
  : [Extract<Target, General>] extends [never]
    ? Exact
    : Extract<Target, General>

const UPDATE_OPTIONS = new Set([...CALL_OPTIONS, 'consistency', 'leaseId', 'ttlMs'])

/** A call keeps its place in line for this long while its function first runs. If it then writes, it lines up again. */
const MAX_FIRST_CHANGE_MS = 100

/** A later run that takes longer than this lets the next call go ahead. It may be waiting for that call. */
const MAX_CHANGE_MS = 1000

/** A call gives up a read ahead of its turn after this long. Under a rate limit, such reads would starve the writes. */
const MAX_EARLY_READ_MS = 1000

/** A call that writes nothing waits this long for the calls ahead. If they have written, it runs again. */
const MAX_SETTLE_MS = 500

interface UpdateClient {
  read(
    keys: readonly Bytes[],
    options: CallOptions,
  ): Promise<{ revision: number; entries: (Entry | undefined)[] }>
  cas(key: Bytes, condition: CasCondition, newValue: Value, options: CasOptions): Promise<CasResult>
  transaction(body: TransactionBody, options: CallOptions): Promise<TransactionResult>
}

/** One call of `update` or `updateMany`. */
export interface UpdateCall {
  readonly method: 'update' | 'updateMany'
  readonly client: UpdateClient
  readonly namespace: Namespace
  /** Copies of the keys, with their namespace's prefix. */
  readonly storeKeys: readonly Uint8Array[]
  /** For `update`, it returns the value itself. */
  readonly change: (current: (Entry | undefined)[]) => unknown
  readonly outer: Pick<CompositeCall, 'exempt'>
}

type Entries = readonly (Entry | undefined)[]

/** The pending write of a call. */
interface Draft {
  readonly basis: Entries
  /** As the function returned them. */
  readonly values: NewValues
  /** The function may reuse its buffers while the call waits for its turn. */
  readonly copies: readonly (Uint8Array | null | undefined)[]
}

/**
 * A client's read-modify-write calls. Each runs its function immediately, so those that write nothing run side by side.
 * Those that write take turns if they share a key, because all but one would lose the race.
 */
export class Updates {
  readonly #runtime: Runtime
  readonly #timeoutMs: number
  readonly #lines: Lines = new Map()

  constructor(runtime: Runtime, timeoutMs: number) {
    this.#runtime = runtime
    this.#timeoutMs = timeoutMs
  }

  /** See `BalsaClient.update`. */
  one(
    client: UpdateClient,
    namespace: Namespace,
    key: Bytes,
    change: Update,
    options: LeaseOptions | undefined,
  ): Promise<Updated<Value | undefined>> {
    return new CompositeCall('update', key).run(async (outer) => {
      const storeKeys = [namespace.lookupKey(key)]
      checkFunction('the change', change)
      const { revision, values } = await this.run(
        { method: 'update', client, namespace, storeKeys, change: ([current]) => change(current), outer },
        options,
      )
      return values === undefined ? { revision } : { revision, value: values[0]! }
    })
  }

  /** See `BalsaClient.updateMany`. */
  many(
    client: UpdateClient,
    namespace: Namespace,
    keys: readonly Bytes[],
    change: UpdateMany,
    options: LeaseOptions | undefined,
  ): Promise<UpdatedMany<NewValues>> {
    return new CompositeCall('updateMany', keys).run((outer) => {
      const storeKeys = readKeys(keys, namespace)
      checkFunction('the change', change)
      return this.run({ method: 'updateMany', client, namespace, storeKeys, change, outer }, options)
    })
  }

  async run(
    call: UpdateCall,
    given: LeaseOptions | undefined,
  ): Promise<{ revision: number; values?: NewValues }> {
    const { clock, random } = this.#runtime
    const { leaseId, ttlMs, ...options } = checkOptions(given, UPDATE_OPTIONS) ?? {}
    const timeoutMs = checkTimeout(options.timeoutMs ?? this.#timeoutMs)
    const signal = signalOf(options)
    const startedAt = clock.now()
    const backoff = new Backoff(random)
    let place = new Place(this.#lines, call.storeKeys, clock)
    // The default timeout detects a cluster that does not respond, so it starts over while the line moves.
    const remainingMs = (): number =>
      (options.timeoutMs ? startedAt : Math.max(startedAt, place.progressAt)) + timeoutMs - clock.now()
    const callOptions = (): CallOptions => ({ ...options, timeoutMs: Math.max(1, remainingMs()) })
    const writeOptions = (): CallOptions => (options.timeoutMs ? callOptions() : paced(callOptions()))
    let draft: Draft | undefined
    try {
      for (let isFirst = true; ; isFirst = false) {
        // What is read before the turn has come may be outdated by the calls ahead.
        let mayWrite = place.hasTurn
        const current = await (mayWrite
          ? call.client.read(keysOf(call), callOptions())
          : readEarly(call, callOptions()))
        if (current === undefined) {
          await place.wait(remainingMs, signal)
          continue
        }
        const { revision, entries } = current
        if (draft === undefined || !isUnchanged(draft.basis, entries)) {
          const timer = clock.after(isFirst ? MAX_FIRST_CHANGE_MS : MAX_CHANGE_MS, () => place.leave())
          const computed = draftOf(call, entries).finally(() => timer.cancel())
          const writes = await computed.then(Boolean, () => false)
          // The function may have expected what a call just ahead was about to write.
          const mayWait = isFirst && !mayWrite && remainingMs() > 2 * MAX_SETTLE_MS
          if (!writes && mayWait && (await place.isOutdated(startedAt, MAX_SETTLE_MS))) continue
          draft = await computed
          if (draft === undefined) {
            if (!isFirst && mayWrite) place.finish('unneeded')
            return { revision }
          }
          if (isFirst && place.hasLeft) {
            place = new Place(this.#lines, call.storeKeys, clock)
            mayWrite &&= place.hasTurn
          }
        }
        if (!mayWrite) {
          await place.wait(remainingMs, signal)
          continue
        }
        const written = await write(call, entries, draft.copies, { leaseId, ttlMs }, writeOptions)
        if (written !== undefined) {
          place.finish('written')
          return { revision: written, values: draft.values }
        }
        // Back off, or the clients that lost this race would immediately collide again.
        await pause(this.#runtime, Math.min(backoff.next(), remainingMs()))
        // A write that starts at the deadline could only end with an unknown outcome.
        if (remainingMs() <= 1)
          throw new TimeoutError(
            'timed out because the key kept being modified concurrently; nothing was written',
          )
      }
    } finally {
      place.leave()
    }
  }
}

/** Reads ahead of the call's turn. Resolves to undefined if the cluster does not respond promptly. */
async function readEarly(
  call: UpdateCall,
  { timeoutMs = Infinity, ...options }: CallOptions,
): Promise<{ revision: number; entries: Entries } | undefined> {
  try {
    return await call.client.read(keysOf(call), {
      ...options,
      timeoutMs: Math.min(timeoutMs, MAX_EARLY_READ_MS),
    })
  } catch (error) {
    if (error instanceof TimeoutError || error instanceof UnavailableError) return undefined
    throw error
  }
}

/** Runs the caller's function. Resolves to undefined if there is nothing to write. */
async function draftOf(
  { method, change, namespace, outer }: UpdateCall,
  entries: Entries,
): Promise<Draft | undefined> {
  let result: unknown
  try {
    result = change([...entries])
    // Awaiting a plain result would let the function of another call run before it is copied.
    if (typeof (result as PromiseLike<unknown> | undefined)?.then === 'function') result = await result
  } catch (error) {
    throw outer.exempt(error)
  }
  const values = (method === 'update' ? [result] : result) as NewValues | undefined
  if (values !== undefined && (!Array.isArray(values) || values.length !== entries.length))
    throw new InvalidArgumentError('the function must return an array with one item per key')
  if (!values?.some((value) => value !== undefined)) return undefined
  const copies = values.map((value: NewValues[number]) =>
    value === undefined || (value === null && method === 'updateMany')
      ? value
      : valueBytes(value!, namespace.limits),
  )
  return { basis: entries, values, copies }
}

function keysOf({ namespace, storeKeys }: UpdateCall): Uint8Array[] {
  return storeKeys.map((key) => key.subarray(namespace.prefix.length))
}

function isUnchanged(before: Entries, after: Entries): boolean {
  return after.every((entry, i) => entry?.modRevision === before[i]?.modRevision)
}

/** Resolves to the revision of the write, or to undefined after a conflict. */
async function write(
  call: UpdateCall,
  entries: Entries,
  values: NewValues,
  { leaseId, ttlMs }: LeaseOptions,
  callOptions: () => CallOptions,
): Promise<number | undefined> {
  const keepsLeases = leaseId === undefined && ttlMs === undefined
  const leases = entries.map((entry) => ({ leaseId: keepsLeases ? entry?.lease : leaseId, ttlMs }))
  try {
    const { succeeded, revision } = await commit(call, entries, values, leases, callOptions())
    return succeeded ? revision : undefined
  } catch (error) {
    const hasLease = keepsLeases && entries.some((entry) => entry?.lease !== undefined)
    if (!hasLease || !(error instanceof InvalidArgumentError)) throw error
    // A lease may have ended in the meantime, deleting its key.
    if (isUnchanged(entries, (await call.client.read(keysOf(call), callOptions())).entries)) throw error
    return undefined
  }
}

/** Writes the values, unless one of the keys has changed since it was read. */
function commit(
  call: UpdateCall,
  entries: Entries,
  values: NewValues,
  leases: readonly Pick<LeaseOptions, 'leaseId' | 'ttlMs'>[],
  options: CallOptions,
): Promise<{ succeeded: boolean; revision: number }> {
  const { client, method } = call
  const keys = keysOf(call)
  if (method === 'update') {
    const condition = entries[0] ? { modRevision: entries[0].modRevision } : { absent: true as const }
    return client.cas(keys[0]!, condition, values[0]!, { ...options, ...leases[0] })
  }
  const then = keys.flatMap((key, i): NonNullable<TransactionBody['then']> => {
    const value = values[i]
    return value === undefined ? [] : [value === null ? { delete: key } : { put: key, value, ...leases[i] }]
  })
  const unchanged = keys.map((key, i) => ({ key, modRevision: entries[i]?.modRevision ?? 0 }))
  return client.transaction({ if: unchanged, then }, options)
}
