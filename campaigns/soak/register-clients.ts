import assert from 'node:assert/strict'
import {
  check,
  kvModel,
  renderText,
  type KvEntry,
  type KvInput,
  type KvOutput,
  type Operation,
} from '../../src/tools/check/index.ts'
import { BalsaError, type BalsaClient, type Entry } from '../../src/index.ts'
import type { Rng } from '../sim/engine/rng.ts'

/** The checker's search budget. An undecided history counts as a violation. */
const MAX_STEPS = 20_000_000

/** A key is retired after this many operations, because checking time grows faster than its history. */
const OPERATIONS_PER_KEY = 150

/** The number of active keys, few enough to cause contention. */
const ACTIVE_KEYS = 4

/**
 * Clients that concurrently put, delete, compare-and-swap and read a few keys, and record the results. The final
 * history must be linearizable, which rules out stale reads and resurrected writes.
 */
export class RegisterClients {
  readonly #rng: Rng
  readonly #history: Operation<KvInput, KvOutput>[] = []
  readonly #callers: Promise<void>[]
  #stopping = false
  #started = 0
  /** Operations that definitely failed, and those with an unknown outcome. */
  readonly failures = { definite: 0, unknown: 0 }

  constructor(clients: readonly BalsaClient[], options: { rng: Rng; inFlight: number; pauseMs: number }) {
    this.#rng = options.rng
    this.#callers = clients.flatMap((client, c) =>
      Array.from({ length: options.inFlight }, (_, i) => this.#work(client, `c${c}-${i}`, options.pauseMs)),
    )
  }

  get operations(): number {
    return this.#history.length
  }

  /** Stops after the operations in flight have finished. */
  async stop(): Promise<void> {
    this.#stopping = true
    await Promise.all(this.#callers)
  }

  /** Describes what is wrong with the history; undefined if it is linearizable. */
  problem(): string | undefined {
    const result = check(this.#history, kvModel, { maxSteps: MAX_STEPS })
    if (result.verdict === 'linearizable') return undefined
    return result.verdict === 'undecided'
      ? `undecided after ${result.steps} steps: ${result.undecided.join(', ')}`
      : renderText(result)
  }

  async #work(client: BalsaClient, process: string, pauseMs: number): Promise<void> {
    while (!this.#stopping) {
      await this.#runOperation(client, process)
      await new Promise((resolve) => setTimeout(resolve, pauseMs))
    }
  }

  async #runOperation(client: BalsaClient, process: string): Promise<void> {
    const group = Math.floor(this.#started / (OPERATIONS_PER_KEY * ACTIVE_KEYS))
    const key = `register/${group}/${this.#rng.below(ACTIVE_KEYS)}`
    const number = this.#started++
    const [input, run] = this.#randomOperation(client, key, `${number}`)
    const call = performance.now()
    const done = (output: KvOutput | undefined): void => {
      const end = output === undefined ? Infinity : performance.now()
      this.#history.push({ process, key, input, output, call, return: end })
    }
    try {
      done(await run())
    } catch (error) {
      assert.ok(error instanceof BalsaError, String(error))
      if (error.outcomeUnknown) done(undefined)
      this.failures[error.outcomeUnknown ? 'unknown' : 'definite']++
    }
  }

  #randomOperation(client: BalsaClient, key: string, value: string): [KvInput, () => Promise<KvOutput>] {
    const what = this.#rng.below(10)
    if (what < 4) {
      return [{ op: 'get' }, async () => ({ entry: entryOf(await client.get(key)) })]
    }
    if (what < 7) {
      return [{ op: 'put', value }, async () => ({ revision: (await client.put(key, value)).revision })]
    }
    if (what < 8) {
      return [
        { op: 'delete' },
        async () => {
          const { deleted, revision } = await client.delete(key)
          return { deleted, revision }
        },
      ]
    }
    return [
      { op: 'cas', expected: { absent: true }, value },
      async () => {
        const { succeeded, revision, current } = await client.cas(key, { absent: true }, value)
        return succeeded ? { succeeded, revision } : { succeeded, revision, current: entryOf(current) }
      },
    ]
  }
}

function entryOf(entry: Entry | undefined): KvEntry | null {
  if (entry === undefined) return null
  const { createRevision, modRevision, version } = entry
  return { value: entry.text(), createRevision, modRevision, version }
}
