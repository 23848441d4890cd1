import { AbortedError, InvalidArgumentError, TimeoutError } from '../errors.ts'
import { keyString } from '../wire/transaction.ts'
import {
  type Bytes,
  type CallOptions,
  type CasCondition,
  type CasOptions,
  checkOptions,
  checkTimeout,
  type LeaseOptions,
  signalOf,
  type Value,
} from './arguments.ts'
import type { CasResult, Entry } from './results.ts'
import { Backoff } from './retry.ts'
import { pause, type Runtime } from './runtime.ts'
import type { TransactionBody, TransactionResult } from './transaction.ts'

/** Computes a key's new value from its current entry. Return undefined to leave the key unchanged. */
export type Update = (current: Entry | undefined) => Value | undefined | Promise<Value | undefined>

/** The new value of each key, in order: undefined leaves it unchanged, and null deletes it. */
export type NewValues = readonly (Value | null | undefined)[]

/** Computes the new values of several keys from their entries. Return undefined to change nothing. */
export type UpdateMany = (
  current: (Entry | undefined)[],
) => NewValues | undefined | Promise<NewValues | undefined>

const UPDATE_OPTIONS = new Set(['timeoutMs', 'signal', 'consistency', 'leaseId', 'ttlMs'])

/** A function that takes longer than this lets the next call go ahead. It may be waiting for that call. */
const MAX_CHANGE_MS = 1000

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
  readonly keys: readonly Bytes[]
  /** The same keys with their namespace's prefix. */
  readonly storeKeys: readonly Uint8Array[]
  readonly change: UpdateMany
}

/** A client's read-modify-write calls. Those that share a key take turns, because all but one would lose the race. */
export class Updates {
  readonly #runtime: Runtime
  readonly #timeoutMs: number
  /** For each key, resolves when its last call in line, and all before that, have had their turn. */
  readonly #queues = new Map<string, { last: Promise<unknown>; progressAt: number }>()

  constructor(runtime: Runtime, timeoutMs: number) {
    this.#runtime = runtime
    this.#timeoutMs = timeoutMs
  }

  async run(
    call: UpdateCall,
    given: LeaseOptions | undefined,
  ): Promise<{ revision: number; values?: NewValues }> {
    const { clock } = this.#runtime
    const options = checkOptions(given, UPDATE_OPTIONS) ?? {}
    const timeoutMs = checkTimeout(options.timeoutMs ?? this.#timeoutMs)
    const signal = signalOf(options)
    const startedAt = clock.now()
    const names = [...new Set(call.storeKeys.map(keyString))]
    const earlier = names.flatMap((name) => this.#queues.get(name)?.last ?? [])
    let pass!: () => void
    const passed = new Promise<void>((resolve) => (pass = resolve))
    const last: Promise<void> = Promise.all([...earlier, passed]).then(() => {
      for (const name of names) if (this.#queues.get(name)?.last === last) this.#queues.delete(name)
    })
    const queues = names.map((name) => {
      const queue = Object.assign(this.#queues.get(name) ?? { progressAt: startedAt }, { last })
      this.#queues.set(name, queue)
      return queue
    })
    // The default timeout detects a cluster that does not respond, so it starts over while the line moves.
    const deadline = (): number =>
      timeoutMs +
      queues.reduce((at, { progressAt }) => (options.timeoutMs ? at : Math.max(at, progressAt)), startedAt)
    try {
      if (earlier.length > 0) await this.#wait(call.method, Promise.all(earlier), deadline, signal)
      const result = await this.#attempts(call, options, deadline(), pass)
      for (const queue of queues) queue.progressAt = clock.now()
      return result
    } finally {
      pass()
    }
  }

  async #wait(
    method: string,
    turn: Promise<unknown>,
    deadline: () => number,
    signal?: AbortSignal,
  ): Promise<void> {
    const { clock } = this.#runtime
    // A signal of its own, because hundreds of listeners on the caller's would cause a warning.
    const stop = signal && AbortSignal.any([signal])
    for (let hasTurn = false; !hasTurn;) {
      if (stop?.aborted) throw new AbortedError(`${method}: the call was aborted`, { cause: stop.reason })
      if (deadline() - clock.now() <= 1)
        throw new TimeoutError(`${method}: timed out behind earlier updates of the key; nothing was written`)
      hasTurn = await new Promise<boolean>((resolve) => {
        const end = (result: boolean): void => {
          timer.cancel()
          stop?.removeEventListener('abort', wake)
          resolve(result)
        }
        const wake = (): void => end(false)
        const timer = clock.after(deadline() - clock.now(), wake)
        stop?.addEventListener('abort', wake)
        void turn.then(() => end(true))
      })
    }
  }

  async #attempts(
    call: UpdateCall,
    { leaseId, ttlMs, ...otherOptions }: LeaseOptions,
    deadline: number,
    pass: () => void,
  ): Promise<{ revision: number; values?: NewValues }> {
    const { clock, random } = this.#runtime
    const { client, keys, method } = call
    const keepsLeases = leaseId === undefined && ttlMs === undefined
    const backoff = new Backoff(random)
    const callOptions = (): CallOptions => ({
      ...otherOptions,
      timeoutMs: Math.max(1, deadline - clock.now()),
    })
    for (;;) {
      const { revision, entries } = await client.read(keys, callOptions())
      const timer = clock.after(MAX_CHANGE_MS, pass)
      const values = await (async () => call.change([...entries]))().finally(() => timer.cancel())
      if (values !== undefined && (!Array.isArray(values) || values.length !== keys.length))
        throw new InvalidArgumentError(`${method}: the function must return an array with one item per key`)
      if (values === undefined || values.every((value) => value === undefined)) return { revision }
      const leases = entries.map((entry) => ({ leaseId: keepsLeases ? entry?.lease : leaseId, ttlMs }))
      try {
        const result = await commit(call, entries, values, leases, callOptions())
        if (result.succeeded) return { revision: result.revision, values }
        // Back off, or the clients that lost this race would immediately collide again.
        await pause(this.#runtime, Math.min(backoff.next(), deadline - clock.now()))
        // A write that starts at the deadline could only end with an unknown outcome.
        if (deadline - clock.now() <= 1)
          throw new TimeoutError(
            `${method}: timed out because the key kept being modified concurrently; nothing was written`,
          )
      } catch (error) {
        const hasLease = keepsLeases && entries.some((entry) => entry?.lease !== undefined)
        if (!hasLease || !(error instanceof InvalidArgumentError)) throw error
        // A lease may have ended in the meantime, deleting its key.
        const latest = (await client.read(keys, callOptions())).entries
        if (latest.every((entry, i) => entry?.modRevision === entries[i]?.modRevision)) throw error
      }
    }
  }
}

/** Writes the values, unless one of the keys has changed since it was read. */
function commit(
  { client, keys, method }: UpdateCall,
  entries: readonly (Entry | undefined)[],
  values: NewValues,
  leases: readonly Pick<LeaseOptions, 'leaseId' | 'ttlMs'>[],
  options: CallOptions,
): Promise<{ succeeded: boolean; revision: number }> {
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
