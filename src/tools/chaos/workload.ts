import { type HistoryEvent, HistoryRecorder, type KvEntry, type Request } from '../check/index.ts'
import type { BalsaClient } from '../../client/client.ts'
import type { Entry } from '../../client/calls/results.ts'
import type { Clock } from '../../common/clock.ts'
import { BalsaError } from '../../common/errors.ts'
import type { Rng } from './rng.ts'
import type { Meter } from './meter.ts'
import { pause } from './waiting.ts'

/** Number of keys in use at a time. Kept small so that clients conflict. */
const ACTIVE_KEYS = 4
/** A key is retired after this many operations, because checking time grows superlinearly with a key's history. */
const OPERATIONS_PER_KEY = 150

interface WorkloadOptions {
  readonly clients: readonly BalsaClient[]
  /** The prefix of all keys. Must be unused, so that no key exists at the start. */
  readonly prefix: string
  readonly rng: Rng
  readonly clock: Clock
  readonly meter: Meter
  /** How long each process sleeps between operations. */
  readonly pauseMs: number
  /** Sends most puts as fast writes. */
  readonly fast: boolean
}

/** Keys that were each written exactly once, by outcome. */
export interface UniqueWrites {
  readonly acknowledged: readonly string[]
  /** Returned an error, but may have been applied. */
  readonly unknown: readonly string[]
  /** Definitely failed. */
  readonly failed: readonly string[]
}

type ResponseFields = Omit<HistoryEvent, 'process' | 'type' | 'time' | 'op'>

/**
 * The load on the cluster while faults are injected. Each client runs two processes. One runs put, get, delete and
 * cas on a few keys shared by all clients, and its history is recorded for the checker. The other puts each new key
 * once. At the end, every acknowledged key must exist with version 1.
 */
export class Workload {
  readonly #options: WorkloadOptions
  readonly #recorder: HistoryRecorder
  readonly #processes: Promise<void>[]
  readonly #unique = { acknowledged: [] as string[], unknown: [] as string[], failed: [] as string[] }
  /** Number of errors, by error code. */
  readonly #errors = new Map<string, number>()
  #operationCount = 0
  #stopping = false
  #paused: Promise<void> | undefined
  #inFlight = 0

  /** Starts the workload immediately. */
  constructor(options: WorkloadOptions) {
    this.#options = options
    this.#recorder = new HistoryRecorder(options.clock)
    this.#processes = options.clients.flatMap((client, index) => [
      this.#loop(() => this.#runSharedKeyOperation(client, `c${index + 1}`)),
      this.#loop((number) => this.#putUniqueKey(client, `${options.prefix}/u/${index + 1}/${number}`)),
    ])
  }

  get history(): HistoryRecorder {
    return this.#recorder
  }

  get unique(): UniqueWrites {
    return this.#unique
  }

  get errors(): ReadonlyMap<string, number> {
    return this.#errors
  }

  /** Pauses the workload while `work` runs. */
  async rest<T>(work: () => Promise<T>): Promise<T> {
    const { promise, resolve: done } = Promise.withResolvers<void>()
    this.#paused = promise
    try {
      while (this.#inFlight > 0) await pause(this.#options.clock, 5)
      return await work()
    } finally {
      this.#paused = undefined
      this.#options.meter.resetGap()
      done()
    }
  }

  /** Stops issuing operations and waits for those in flight. */
  async stop(): Promise<void> {
    this.#stopping = true
    await Promise.all(this.#processes)
  }

  async #loop(runOnce: (number: number) => Promise<void>): Promise<void> {
    for (let number = 1; !this.#stopping; number++) {
      await this.#paused
      this.#inFlight++
      try {
        await runOnce(number)
      } finally {
        this.#inFlight--
      }
      await pause(this.#options.clock, this.#options.pauseMs)
    }
  }

  async #putUniqueKey(client: BalsaClient, key: string): Promise<void> {
    const error = await this.#measure(() => put(client, key, key, this.#options.fast))
    if (error === undefined) this.#unique.acknowledged.push(key)
    else this.#unique[error.outcomeUnknown ? 'unknown' : 'failed'].push(key)
  }

  async #runSharedKeyOperation(client: BalsaClient, process: string): Promise<void> {
    const { rng, prefix, fast } = this.#options
    const number = this.#operationCount++
    const group = Math.floor(number / (OPERATIONS_PER_KEY * ACTIVE_KEYS))
    const key = `${prefix}/r/${group}/${rng.below(ACTIVE_KEYS)}`
    const [request, run] = randomOperation(rng, client, key, `${number}`, fast)
    this.#recorder.invoke(process, request)
    const error = await this.#measure(async () => this.#recorder.ok(process, await run()))
    if (error === undefined) return
    if (error.outcomeUnknown) this.#recorder.info(process, error.code)
    else this.#recorder.fail(process, error.code)
  }

  /**
   * Resolves to the error if the operation failed. Rethrows anything other than a BalsaError, because that is a bug.
   */
  async #measure(run: () => Promise<unknown>): Promise<BalsaError | undefined> {
    const { clock, meter } = this.#options
    const startedAt = clock.now()
    try {
      await run()
      meter.record('ok', clock.now() - startedAt)
      return undefined
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
      meter.record(error.outcomeUnknown ? 'unknown' : 'failed', clock.now() - startedAt)
      this.#errors.set(error.code, (this.#errors.get(error.code) ?? 0) + 1)
      return error
    }
  }
}

function randomOperation(
  rng: Rng,
  client: BalsaClient,
  key: string,
  value: string,
  fast: boolean,
): [request: Request, run: () => Promise<ResponseFields>] {
  const roll = rng.below(10)
  if (roll < 4) {
    const read = async () => {
      const { revision, entries } = await client.read([key])
      return { revision, entry: entryOf(entries[0]) }
    }
    return [{ op: 'get', key }, read]
  }
  if (roll < 7) return [{ op: 'put', key, value }, () => put(client, key, value, fast && roll > 4)]
  if (roll < 8) return [{ op: 'delete', key }, () => client.delete(key)]
  // Expect either no key, as after a delete, or an earlier value, which another client may have just replaced.
  const expected =
    rng.below(2) === 0 ? { absent: true as const } : { value: `${Number(value) - 1 - rng.below(8)}` }
  const swap = async () => {
    const { succeeded, revision, current } = await client.cas(key, expected, value)
    return succeeded ? { succeeded, revision } : { succeeded, revision, current: entryOf(current) }
  }
  return [{ op: 'cas', key, expected, value }, swap]
}

/** A fast write returns no revision. */
async function put(client: BalsaClient, key: string, value: string, fast: boolean): Promise<ResponseFields> {
  if (!fast) return client.put(key, value)
  await client.put(key, value, { fast })
  return {}
}

function entryOf(entry: Entry | undefined): KvEntry | null {
  if (entry === undefined) return null
  const { createRevision, modRevision, version } = entry
  return { value: entry.text(), createRevision, modRevision, version }
}
