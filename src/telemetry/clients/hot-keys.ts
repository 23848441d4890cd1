import type { ClientAccount } from '../../rpc/client-accounts.ts'
import { keyString } from '../../wire/keys/transaction.ts'
import { type KeyUses, MAX_KEY_BYTES } from './key-uses.ts'
import { Sketch, type Tally } from './sketch.ts'

/** Rates cover the current generation of sketches and the previous one. */
const GENERATION_MS = 2500

/** The mean gap between samples grows by one after this many samples. */
const SAMPLES_PER_STEP = 8

/** The maximum number of keys recorded for one request. */
const MAX_KEYS_PER_SAMPLE = 8

/** The library reads this key to check a connection. */
const PROBE_KEY = '\0'

/** With fewer samples, a key that was merely lucky would look hot. */
const MIN_SAMPLES = 3

/**
 * The load that makes a key or prefix hot, in requests: one per second over both generations. On a quiet node, every
 * request is a sample, and any key would otherwise be among the busiest.
 */
const MIN_LOAD = 5

/** A list counts as two requests, plus one per this many bytes of any page, so that a single large page is shown. */
const LIST_BYTES_PER_REQUEST = 16 * 1024

/**
 * Picks requests at random gaps, which widen with the load: n requests in a generation yield about 4√n samples.
 * The gaps come from a fixed sequence, so that simulations are repeatable.
 */
export class Sampler {
  /** Decrement it for each request, and call `take` when it reaches 0. */
  countdown = 1
  #gap = 1
  #samples = 0
  #random = 0x2545f491

  /** Returns the number of requests that this sample stands for. */
  take(): number {
    const weight = this.#gap
    const spread = 2 * Math.floor(this.#samples++ / SAMPLES_PER_STEP)
    this.countdown = this.#gap = spread === 0 ? 1 : 1 + this.below(spread + 1)
    return weight
  }

  /** Starts over with narrow gaps. */
  reset(): void {
    this.#samples = 0
    this.countdown = this.#gap = 1
  }

  /** Returns a pseudorandom integer from 0 to `limit` − 1 (xorshift32). */
  below(limit: number): number {
    let x = this.#random
    x ^= x << 13
    x ^= x >>> 17
    this.#random = x ^= x << 5
    return (x >>> 0) % limit
  }
}

interface Generation {
  readonly startedAt: number
  readonly keys: Sketch
  readonly prefixes: Sketch
}

/** A node's busiest keys and prefixes over the last few seconds. It uses no timer: old data expires on access. */
export class HotKeys {
  /** Ranges are sampled separately, so that a rare list is not lost in a flood of small requests. */
  readonly keySampler = new Sampler()
  readonly rangeSampler = new Sampler()
  /** Call `rotate` first if the time has reached this. */
  rotatesAt = -Infinity
  /** Newest first. */
  #generations: Generation[] = []

  /** @param weight the number of requests that this one stands for */
  add(uses: KeyUses, weight: number, account: ClientAccount): void {
    const { keys, prefixes } = this.#generations[0]!
    const count = Math.min(uses.length, MAX_KEYS_PER_SAMPLE)
    const first = count < uses.length ? this.keySampler.below(uses.length) : 0
    const step = uses.length / count
    for (let i = 0; i < count; i++) {
      const use = uses.at(Math.floor(first + i * step) % uses.length)
      if (use === undefined) continue
      const { key, isPrefix, access } = use
      // One more byte than is shown marks a key as truncated.
      const name = keyString(key.subarray(0, MAX_KEY_BYTES + 1))
      if (name === PROBE_KEY) continue
      const bytes = (key.length + use.bytes) * weight
      if (!isPrefix) keys.add(name, access, weight, bytes, account)
      const prefix = isPrefix ? name : parentOf(name)
      // A key stands for its skipped neighbors only in their prefix. It is not any hotter itself.
      if (isPrefix || prefix !== '') prefixes.add(prefix, access, weight * step, bytes * step, account)
    }
  }

  rotate(now: number): void {
    if (now < this.rotatesAt) return
    const kept = now < this.rotatesAt + GENERATION_MS ? this.#generations.slice(0, 1) : []
    const startedAt = kept.length > 0 ? this.rotatesAt : now
    this.#generations = [{ startedAt, keys: new Sketch(), prefixes: new Sketch() }, ...kept]
    this.rotatesAt = startedAt + GENERATION_MS
    this.keySampler.reset()
    this.rangeSampler.reset()
  }

  /** Returns the hot tallies by latin1 key, and the time that they cover. A key may appear once per generation. */
  recent(kind: 'keys' | 'prefixes', now: number): { tallies: [string, Tally][]; seconds: number } {
    this.rotate(now)
    const reliable = this.#generations
      .flatMap((generation) => [...generation[kind].tallies])
      .filter(([, { samples, reads, writes }]) => samples >= Math.min(MIN_SAMPLES, reads + writes))
    const loads = new Map<string, number>()
    for (const [key, { reads, writes, lists, listedBytes }] of reliable) {
      const listLoad = lists + listedBytes / LIST_BYTES_PER_REQUEST
      loads.set(key, (loads.get(key) ?? 0) + reads + writes + listLoad)
    }
    const tallies = reliable.filter(([key]) => loads.get(key)! >= MIN_LOAD)
    return { tallies, seconds: Math.max(1, (now - this.#generations.at(-1)!.startedAt) / 1000) }
  }
}

/** The key up to its last separator; empty if it has none. */
function parentOf(key: string): string {
  return key.slice(0, Math.max(key.lastIndexOf('/'), key.lastIndexOf(':')) + 1)
}
