import { inspect, types } from 'node:util'
import { InvalidArgumentError } from '../../common/errors.ts'
import { MAX_LEASE_ID } from '../../wire/keys/leases.ts'
import { MAX_REQUEST_BYTES } from '../../wire/message-size.ts'
import { MAX_REQUEST_ITEMS, tooManyItems, type Consistency } from '../../wire/keys/reads.ts'
import type { Expectation, Put } from '../../wire/types.ts'
import { withoutScheme, type Login, type TlsOptions, type RenewingLogin } from '../access/credentials.ts'
import type { CallHooks } from '../monitoring/hooks.ts'
import type { Logger } from '../monitoring/reporter.ts'

export type { Consistency }

/** A string or raw bytes. Strings are encoded as UTF-8; unpaired surrogates are rejected. */
export type Bytes = string | Uint8Array

/** A string, raw bytes, or `{ json: data }`, which stores `JSON.stringify(data)`. Read it back with `entry.json()`. */
export type Value = Bytes | { readonly json: unknown }

/** A list of `[key, value]` pairs. */
export type Pairs = readonly (readonly [Bytes, Value])[]

/** Keys and their values, as pairs, a Map or a plain object. */
export type KeyValues = Pairs | ReadonlyMap<Bytes, Value> | Readonly<Record<string, Value>>

/** A point in time: a `Date`, a `Temporal.Instant` or a `Temporal.ZonedDateTime`. */
export type Instant = Date | { readonly epochMilliseconds: number }

/** Options accepted by every call. */
export interface CallOptions {
  /** Timeout in milliseconds, including retries. Default: the client's `timeoutMs`. */
  readonly timeoutMs?: number | undefined
  /** Aborts the call. */
  readonly signal?: AbortSignal | undefined
  /** Overrides the client's `failFast`. */
  readonly failFast?: boolean | undefined
}

/** @internal The names of `CallOptions`. */
export const CALL_OPTIONS: ReadonlySet<string> = new Set([
  'timeoutMs',
  'signal',
  'failFast',
] satisfies (keyof CallOptions)[])

export interface WriteOptions extends CallOptions {
  /** Include the entry that was replaced or deleted, if any, in the result as `previous`. */
  readonly previous?: boolean | undefined
}

export interface FastOptions extends CallOptions {
  /**
   * Complete the write as soon as enough nodes hold a copy, which takes one round trip instead of two. Its revision
   * is not known at that point. If the nodes do not allow fast writes (`--write-mode`), it takes as long as a normal
   * write.
   */
  readonly fast: true
}

export interface LeaseOptions extends CallOptions {
  /**
   * Attach the key to the lease with this `id`, so that it is deleted when the lease expires or is revoked. Default:
   * none, which
   * detaches the key from any lease it had.
   */
  readonly leaseId?: string | undefined
  /**
   * Time to live in milliseconds. The key is then deleted, unless it has been put again. Cannot be combined with
   * `leaseId`.
   */
  readonly ttlMs?: number | undefined
}

/** An increment that would cross a bound fails with `OutOfBoundsError`, and changes nothing. */
export interface CounterBounds {
  /** The lowest value that a negative amount may leave. */
  readonly min?: number | bigint | undefined
  /** The highest value that a positive amount may leave. */
  readonly max?: number | bigint | undefined
}

export interface IncrementOptions extends CallOptions, CounterBounds {
  /** Time to live in milliseconds, if the key is new. Later increments do not extend it. */
  readonly ttlMs?: number | undefined
}

export interface CasOptions extends WriteOptions, LeaseOptions {}

export interface PutOptions extends WriteOptions, LeaseOptions {}

export interface ReadOptions extends CallOptions {
  /**
   * How the read is confirmed:
   *
   * - `linearizable` (default): by a majority of the nodes.
   * - `lease`: like `linearizable`, but the leader usually responds without contacting the other nodes. This is
   *   faster, but relies on clocks that run at nearly the same rate.
   * - `stale`: not at all. Returns the state of any reachable node, and works without a leader.
   */
  readonly consistency?: Consistency | undefined
  /**
   * Read the keys as of this revision. Fails with COMPACTED if the revision has been compacted, and with
   * INVALID_ARGUMENT if it is in the future. For a `stale` read, that means newer than the state of the node that
   * serves it.
   */
  readonly revision?: number | undefined
  /** Instead of `revision`: read the keys as of this time, or slightly earlier. `BalsaClient.revisionAt` tells which. */
  readonly at?: Instant | undefined
  /** Include `created` and `modified` in each entry, and `time` in each change. This takes another round trip. */
  readonly times?: boolean | undefined
}

/**
 * The condition of a compare-and-swap: the key has this value, was last modified at this revision, or does not exist.
 */
export type CasCondition =
  { readonly value: Value } | { readonly modRevision: number } | { readonly absent: true }

/** Maximum sizes of keys, values and requests, in bytes. Nodes have settings with the same names. */
export interface SizeLimits {
  readonly maxKeyBytes: number
  readonly maxValueBytes: number
  readonly maxRequestBytes: number
}

/** Which nodes serve a client's reads. */
export type ReadFrom = 'leader' | 'any' | 'nearest'

/** Options for `BalsaClient`. */
export interface ClientOptions {
  /**
   * The cluster's nodes, each as `host:port`, or `https://host:port` for TLS. One reachable node is enough, but it is
   * best to list them all.
   */
  readonly endpoints: readonly string[]
  /** Identifies this client in `balsa clients` and the console. Up to 100 characters. Default: none. */
  readonly name?: string | undefined
  /** Timeout for each call in milliseconds, including retries. Can be overridden per call. Default: 5000. */
  readonly timeoutMs?: number | undefined
  /**
   * Requests that exceed these limits are rejected before they are sent. Set them to match the nodes if those use
   * non-default limits. If they are higher than the nodes' limits, the node rejects the request instead, also with
   * INVALID_ARGUMENT.
   */
  readonly limits?: Partial<SizeLimits> | undefined
  /**
   * Which nodes serve reads. This does not affect the guarantees of `consistency`.
   *
   * - `leader` (default): the leader.
   * - `any`: all reachable members in turn, including learners.
   * - `nearest`: the member with the lowest round-trip time.
   */
  readonly readFrom?: ReadFrom | undefined
  /**
   * If true, the timeout of each call starts over whenever a rate limit refuses a request. For batch jobs, which should
   * slow down rather than fail. Default: false.
   */
  readonly waitForRateLimit?: boolean | undefined
  /**
   * Extends a call's timeout while it waits for the first DNS lookup of a node.
   *
   * @internal
   */
  readonly waitForLookups?: boolean | undefined
  /**
   * If true, calls fail with UNAVAILABLE during an outage instead of waiting for their timeout, or with OUTCOME_UNKNOWN if
   * they are writes that were already sent. They still wait out a failover. It does not affect locks, elections,
   * watches, mirrors, `connect` or automatic renewals. `runOnce` then waits for one timeout. Default: false.
   */
  readonly failFast?: boolean | undefined
  /** TLS certificates. Setting this, or using any `https://` endpoint, turns on TLS for all connections. */
  readonly tls?: TlsOptions | undefined
  /** Credentials for a cluster with access control, unless a client certificate identifies the user. Use with TLS. */
  readonly login?: Login | RenewingLogin | undefined
  /** A pino-style logger for connections, leader changes, and errors thrown by hooks and listeners. Default: none. */
  readonly logger?: Logger | undefined
  /** Hooks that observe each call. `openTelemetry()` returns hooks that record spans and metrics. */
  readonly hooks?: CallHooks | readonly CallHooks[] | undefined
}

const VALUE_FORMS = 'a string, a Uint8Array or { json: data }'

/** The nodes' default limits. */
export const DEFAULT_LIMITS: SizeLimits = Object.freeze({
  maxKeyBytes: 64 * 1024,
  maxValueBytes: 1536 * 1024,
  maxRequestBytes: 4 * 1024 * 1024,
})

/** The maximum delay that setTimeout accepts. */
export const MAX_TIMEOUT_MS = 2 ** 31 - 1

/**
 * Fills in the nodes' defaults for missing limits. Throws InvalidArgumentError if a limit is invalid or higher than
 * any node can be configured to accept: such a request would break the connection, and with it every other call.
 */
export function checkLimits(limits: Partial<SizeLimits> = {}): SizeLimits {
  const merged = { ...DEFAULT_LIMITS, ...checkOptions(limits, new Set(Object.keys(DEFAULT_LIMITS))) }
  for (const [name, bytes] of Object.entries(merged)) {
    if (!Number.isSafeInteger(bytes) || bytes < 1 || bytes > MAX_REQUEST_BYTES) {
      throw new InvalidArgumentError(
        `${name} must be an integer from 1 to ${MAX_REQUEST_BYTES} (bytes), not ${String(bytes)}`,
      )
    }
  }
  return Object.freeze(merged)
}

/** Validates the `readFrom` option. Throws InvalidArgumentError. */
export function checkReadFrom(readFrom: unknown = 'leader'): ReadFrom {
  if (readFrom === 'leader' || readFrom === 'any' || readFrom === 'nearest') return readFrom
  throw new InvalidArgumentError(`readFrom must be 'leader', 'any' or 'nearest', not ${inspect(readFrom)}`)
}

/** Validates and copies a key, so that later changes to the caller's array do not affect retries. */
export function keyBytes(key: Bytes, { maxKeyBytes }: Pick<SizeLimits, 'maxKeyBytes'>): Uint8Array {
  const bytes = copyBytes(key, 'a key')
  if (bytes.length === 0) throw new InvalidArgumentError('the key must not be empty')
  if (bytes.length > maxKeyBytes) {
    throw tooLarge(`key too large: ${bytes.length} bytes, the maximum is ${maxKeyBytes}`)
  }
  return bytes
}

/**
 * Like `keyBytes`, for a key that is only looked up. An oversized key is not an error here: it simply does not exist.
 */
export function lookupKey(key: Bytes, { maxRequestBytes }: SizeLimits): Uint8Array {
  return keyBytes(key, { maxKeyBytes: maxRequestBytes })
}

/** Copies a namespace prefix. Rejects an empty one, so that a missing name cannot accidentally select all keys. */
export function prefixBytes(prefix: Bytes): Uint8Array {
  const bytes = copyBytes(prefix, 'a namespace prefix')
  if (bytes.length === 0) throw new InvalidArgumentError('the namespace prefix must not be empty')
  return bytes
}

/** Copies the value. Throws InvalidArgumentError if it is too large. */
export function valueBytes(value: Value, { maxValueBytes }: SizeLimits): Uint8Array {
  const bytes = copyBytes(isJson(value) ? jsonText(value.json) : value, 'a value', VALUE_FORMS)
  if (bytes.length > maxValueBytes) {
    throw tooLarge(`value too large: ${bytes.length} bytes, the maximum is ${maxValueBytes}`)
  }
  return bytes
}

/** An object with other fields besides `json` does not qualify, because those fields would be lost. */
function isJson(value: Value): value is Exclude<Value, Bytes> {
  return (
    typeof value === 'object' &&
    value !== null &&
    Object.hasOwn(value, 'json') &&
    Object.keys(value).length === 1
  )
}

function jsonText(data: unknown): string {
  let text: string | undefined
  try {
    text = JSON.stringify(data)
  } catch (cause) {
    throw new InvalidArgumentError(`cannot serialize the value as JSON: ${String(cause)}`, { cause })
  }
  if (text === undefined)
    throw new InvalidArgumentError(`cannot serialize the value as JSON: its type is ${typeof data}`)
  return text
}

/** Validates keys and converts them to their stored form: see `Namespace`. */
interface StoreKeys {
  readonly limits: SizeLimits
  key(key: Bytes): Uint8Array
  lookupKey(key: Bytes): Uint8Array
}

/**
 * Validates and copies the keys of a read (at most 10,000). Throws InvalidArgumentError for keys that the nodes would
 * reject.
 */
export function readKeys(keys: readonly Bytes[], namespace: StoreKeys): Uint8Array[] {
  checkItemCount(checkArray('keys', keys).length, 'keys')
  return keys.map((key: Bytes) => namespace.lookupKey(key))
}

/** Turns a Map or a plain object into pairs. Anything else, such as a promise, is left for `putPairs` to reject. */
export function toPairs(input: KeyValues = []): Pairs {
  if (typeof input !== 'object' || input === null || Array.isArray(input)) return input as Pairs
  if (Symbol.iterator in input) return Array.from(input as Pairs)
  // Not compared with Object.prototype, which differs between realms.
  const isPlain = Object.getPrototypeOf(Object.getPrototypeOf(input) ?? input) === null
  return isPlain ? Object.entries(input) : (input as never)
}

/**
 * Checks and copies the pairs of a putMany: up to 10,000, with no duplicate keys. Throws InvalidArgumentError otherwise.
 *
 * @param lease the lease to attach to every key
 */
export function putPairs(pairs: Pairs, namespace: StoreKeys, lease: bigint | undefined): Put[] {
  if (!Array.isArray(pairs)) {
    throw new InvalidArgumentError('expected an array of [key, value] pairs, a Map or a plain object')
  }
  checkItemCount(pairs.length, 'pairs')
  const seen = new Set<string>()
  return (pairs as Pairs).map((pair) => {
    if (!Array.isArray(pair) || pair.length !== 2) {
      throw new InvalidArgumentError('expected [key, value] pairs')
    }
    const key = namespace.key(pair[0])
    const value = valueBytes(pair[1], namespace.limits)
    const text = Buffer.from(key.buffer, key.byteOffset, key.length).toString('latin1')
    if (seen.has(text)) {
      throw new InvalidArgumentError(`duplicate key ${JSON.stringify(Buffer.from(pair[0]).toString())}`)
    }
    seen.add(text)
    return { key, value, lease }
  })
}

interface PutLease {
  readonly lease?: bigint
  readonly ttlMs?: number
  readonly leaseId?: undefined
}

const NO_LEASE: PutLease = Object.freeze({})

/** Validates and returns the lease options of a put. Throws InvalidArgumentError. */
export function leaseOf(options: PutOptions | undefined): PutLease {
  const { leaseId, ttlMs } = options ?? NO_LEASE
  if (ttlMs !== undefined) {
    if (leaseId !== undefined) throw new InvalidArgumentError('leaseId and ttlMs cannot be combined')
    return { ttlMs: checkCount('ttlMs', ttlMs) }
  }
  if (leaseId === undefined) return NO_LEASE
  const lease = typeof leaseId === 'string' && /^\d{1,19}$/.test(leaseId) ? BigInt(leaseId) : 0n
  if (lease < 1n || lease > MAX_LEASE_ID)
    throw new InvalidArgumentError(`leaseId must be a lease id, not ${JSON.stringify(leaseId)}`)
  return { lease }
}

/** Returns `size`, the total size of a request in bytes. Throws InvalidArgumentError if it is too large. */
export function checkRequestSize(size: number, { maxRequestBytes }: SizeLimits): number {
  if (size > maxRequestBytes) {
    throw tooLarge(`request too large: about ${size} bytes, the maximum is ${maxRequestBytes}; split it up`)
  }
  return size
}

function tooLarge(message: string): InvalidArgumentError {
  return new InvalidArgumentError(message, { reason: 'REQUEST_TOO_LARGE' })
}

/** Validates a compare-and-swap condition. Exactly one of its three fields must be set. */
export function casExpectation(condition: CasCondition, limits: SizeLimits): Expectation {
  const input: unknown = condition
  if (typeof input !== 'object' || input === null) {
    throw new InvalidArgumentError('expected a condition: { value }, { modRevision } or { absent: true }')
  }
  const { value, modRevision, absent } = input as { value?: Value; modRevision?: number; absent?: unknown }
  const count = [value, modRevision, absent].filter((part) => part !== undefined).length
  if (count !== 1) {
    throw new InvalidArgumentError(
      'expected exactly one condition: { value }, { modRevision } or { absent: true }',
    )
  }
  if (value !== undefined) return { type: 'value', value: valueBytes(value, limits) }
  if (modRevision !== undefined) {
    if (!Number.isSafeInteger(modRevision) || modRevision < 1) {
      throw new InvalidArgumentError(`modRevision must be a positive integer, not ${inspect(modRevision)}`)
    }
    return { type: 'modRevision', modRevision }
  }
  if (absent !== true) throw new InvalidArgumentError('absent must be true')
  return { type: 'absent' }
}

/**
 * Returns the options, if any. Throws InvalidArgumentError for an option that is not in `known`, instead of ignoring
 * it.
 */
export function checkOptions<Options extends object>(
  options: Options | undefined,
  known: ReadonlySet<string>,
): Options | undefined {
  if (options === undefined) return undefined
  for (const name in checkObject(options)) {
    if (!known.has(name) && options[name] !== undefined) {
      throw new InvalidArgumentError(`unknown option ${name}; valid options are ${[...known].join(', ')}`)
    }
  }
  return options
}

/** For a call that reads its options after it has returned. Anything but an object is left for validation to reject. */
export function copyOptions<Options extends object | undefined>(options: Options): Options {
  return typeof options === 'object' && options !== null ? { ...options } : options
}

/** For options that are taken apart before `checkOptions` sees the rest. Throws InvalidArgumentError. */
export function checkObject<Options extends object>(options: Options): Options {
  if (typeof options === 'object' && options !== null) return options
  throw new InvalidArgumentError(`options must be an object, not ${describeType(options)}`)
}

/** Throws InvalidArgumentError unless the argument is an array. */
export function checkArray<Item>(label: string, items: readonly Item[]): readonly Item[] {
  if (Array.isArray(items)) return items as readonly Item[]
  throw new InvalidArgumentError(`${label} must be an array`)
}

/** Validates a signal by its shape, not its class, to accept signals from other realms and older libraries. */
export function checkSignal(signal: AbortSignal): AbortSignal {
  const { aborted, addEventListener, removeEventListener } = Object(signal) as Partial<AbortSignal>
  if (typeof aborted !== 'boolean' || !addEventListener || !removeEventListener) {
    throw new InvalidArgumentError('signal must be an AbortSignal, such as controller.signal')
  }
  return signal
}

/** Validates the `failFast` option. Throws InvalidArgumentError. */
export function checkFailFast(failFast: unknown): boolean {
  if (typeof failFast === 'boolean') return failFast
  throw new InvalidArgumentError(`failFast must be true or false, not ${inspect(failFast)}`)
}

/** Returns the call's validated signal, if any. */
export function signalOf(options: CallOptions | undefined): AbortSignal | undefined {
  return options?.signal === undefined ? undefined : checkSignal(options.signal)
}

/**
 * Validates a duration in milliseconds.
 *
 * @param option the option name to use in the error
 */
export function checkTimeout(timeoutMs: number, option = 'timeoutMs'): number {
  if (typeof timeoutMs !== 'number' || !(timeoutMs > 0) || timeoutMs > MAX_TIMEOUT_MS) {
    throw new InvalidArgumentError(
      `${option} must be a positive number of milliseconds, at most ${MAX_TIMEOUT_MS}, not ${inspect(timeoutMs)}`,
    )
  }
  return timeoutMs
}

/** Throws InvalidArgumentError unless the revision is a positive integer. */
export function checkRevision(revision: number): number {
  if (!Number.isSafeInteger(revision) || revision < 1) {
    throw new InvalidArgumentError(`revision must be a positive integer, not ${inspect(revision)}`)
  }
  return revision
}

/** Throws InvalidArgumentError unless the option is a positive integer. */
export function checkCount(option: string, count: number): number {
  if (!Number.isSafeInteger(count) || count < 1) {
    throw new InvalidArgumentError(`${option} must be a positive integer, not ${inspect(count)}`)
  }
  return count
}

/** Throws InvalidArgumentError unless the argument is a function. */
export function checkFunction(label: string, input: unknown): void {
  if (typeof input !== 'function') throw new InvalidArgumentError(`${label} must be a function`)
}

/** Validates text that becomes part of a key, where a missing one would turn into "undefined" or "[object Object]". */
export function checkKeyPart(label: string, text: string): string {
  const input: unknown = text
  const hasText = typeof input === 'object' ? `${text}` !== '[object Object]' : typeof input !== 'function'
  if (input !== undefined && input !== null && hasText) return text
  throw new InvalidArgumentError(`${label} must be a string, not ${describeType(input)}`)
}

/** Throws InvalidArgumentError for an unknown consistency level. */
export function checkConsistency(consistency: Consistency): Consistency {
  if (consistency !== 'linearizable' && consistency !== 'stale' && consistency !== 'lease') {
    throw new InvalidArgumentError(
      `consistency must be 'linearizable', 'stale' or 'lease', not ${String(consistency)}`,
    )
  }
  return consistency
}

const ENDPOINT = /^(?:\[[0-9a-fA-F:.%]+\]|[^\s/:[\]]+):(\d{1,5})$/

/** Validates the endpoints and removes duplicates. Returns each as host:port. */
export function checkEndpoints(endpoints: readonly string[] | undefined): readonly string[] {
  if (!Array.isArray(endpoints) || endpoints.length === 0) {
    throw new InvalidArgumentError('endpoints must be a non-empty array of host:port addresses')
  }
  const addresses = (endpoints as readonly unknown[]).map((endpoint) => {
    const address = typeof endpoint === 'string' ? withoutScheme(endpoint) : ''
    const port = Number(ENDPOINT.exec(address)?.[1] ?? 0)
    if (port < 1 || port > 65_535) {
      throw new InvalidArgumentError(`an endpoint must be host:port, not ${JSON.stringify(endpoint)}`)
    }
    return address
  })
  return Object.freeze([...new Set(addresses)])
}

function copyBytes(input: Bytes, label: string, forms = 'a string or a Uint8Array'): Uint8Array {
  if (typeof input === 'string') {
    // Encoding would replace every lone surrogate with U+FFFD, making different keys equal.
    if (input.isWellFormed()) return Buffer.from(input, 'utf8')
    throw new InvalidArgumentError(
      `${label} contains an unpaired surrogate, which UTF-8 cannot encode: ` +
        'avoid splitting a string in the middle of a character, and pass binary data as a Uint8Array',
    )
  }
  // Avoid instanceof, which would reject a Uint8Array from another realm (jsdom, node:vm).
  if (types.isUint8Array(input)) return Buffer.from(input)
  throw new InvalidArgumentError(`${label} must be ${forms}, not ${describeType(input)}`)
}

/** Describes the type of an invalid argument, with a conversion hint where one is obvious. */
function describeType(input: unknown): string {
  if (types.isAnyArrayBuffer(input)) return 'an ArrayBuffer: pass new Uint8Array(buffer)'
  if (ArrayBuffer.isView(input)) {
    const name = Object.prototype.toString.call(input).slice('[object '.length, -1)
    return `a ${name}: pass new Uint8Array(view.buffer, view.byteOffset, view.byteLength)`
  }
  if (input === null || typeof input !== 'object') return input === null ? 'null' : typeof input
  return Array.isArray(input) ? 'an array' : 'an object'
}

function checkItemCount(count: number, items: string): void {
  if (count > MAX_REQUEST_ITEMS) throw new InvalidArgumentError(tooManyItems(items))
}
