import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { AbortedError, BalsaError, type BalsaClient } from '../../../src/index.ts'
import { until } from '../../support/until.ts'

/** Few enough that large values fit in one response. */
const BATCH_KEYS = 50

interface WriterOptions {
  readonly prefix: string
  readonly inFlight: number
  /** How long each concurrent caller pauses between writes. Default: no pause. */
  readonly pauseMs?: number
  /** The size of random values. Default: the value is the key. */
  readonly valueBytes?: number
  readonly fast?: boolean
}

/**
 * A stream of writes, each to its own key, that continues whatever happens to the cluster. Every acknowledged write
 * must be present afterward with version 1, meaning that it was applied exactly once.
 */
export class Writer {
  readonly #client: BalsaClient
  readonly #options: WriterOptions
  readonly acknowledged: string[] = []
  /** Failed, but may still have been applied. */
  readonly unknown: string[] = []
  /** Definitely failed. */
  readonly failed: string[] = []
  readonly #callers: Promise<void>[]
  #stopping = false
  #next = 0

  constructor(client: BalsaClient, options: WriterOptions) {
    this.#client = client
    this.#options = options
    this.#callers = Array.from({ length: options.inFlight }, () => this.#write())
  }

  /** Resolves when `count` more writes have been acknowledged. */
  async more(count: number): Promise<void> {
    const wanted = this.acknowledged.length + count
    await until(`${wanted} acknowledgements`, () => this.acknowledged.length >= wanted, {
      evidence: () => `; there are ${this.acknowledged.length}`,
    })
  }

  /** Waits for in-flight writes to finish. */
  async stop(): Promise<void> {
    this.#stopping = true
    await Promise.all(this.#callers)
  }

  /**
   * Asserts that acknowledged writes are present, that no write was applied twice, and that definite failures were
   * not applied.
   */
  async verify(client: BalsaClient): Promise<void> {
    const { lost, twice, undead } = await this.verdict(client)
    assert.deepEqual(lost, [], 'acknowledged, but not there')
    assert.deepEqual(twice, [], 'applied twice')
    assert.deepEqual(undead, [], 'reported as failed, but applied')
  }

  /** The keys of writes that were acknowledged but lost, applied twice, or applied despite a definite failure. */
  async verdict(client: BalsaClient): Promise<{ lost: string[]; twice: string[]; undead: string[] }> {
    const versions = new Map<string, number>()
    const all = [...this.acknowledged, ...this.unknown, ...this.failed]
    for (let from = 0; from < all.length; from += BATCH_KEYS) {
      const keys = all.slice(from, from + BATCH_KEYS)
      const entries = await client.getMany(keys)
      for (const [i, key] of keys.entries()) versions.set(key, entries[i]?.version ?? 0)
    }
    return {
      lost: this.acknowledged.filter((key) => versions.get(key) === 0),
      twice: all.filter((key) => versions.get(key)! > 1),
      undead: this.failed.filter((key) => versions.get(key)! > 0),
    }
  }

  async #write(): Promise<void> {
    const { prefix, pauseMs = 0, valueBytes, fast } = this.#options
    while (!this.#stopping) {
      const key = `${prefix}/${this.#next++}`
      const value = valueBytes === undefined ? key : randomBytes(valueBytes)
      try {
        await (fast ? this.#client.put(key, value, { fast }) : this.#client.put(key, value))
        this.acknowledged.push(key)
      } catch (error) {
        // The client is closed, so a failed test left this writer running. It would spin and hide the real failure.
        if (error instanceof AbortedError) return
        assert.ok(error instanceof BalsaError, String(error))
        ;(error.outcomeUnknown ? this.unknown : this.failed).push(key)
      }
      if (pauseMs > 0) await new Promise((resolve) => setTimeout(resolve, pauseMs))
    }
  }
}
