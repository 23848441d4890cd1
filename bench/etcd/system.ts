import { randomBytes } from 'node:crypto'
import type { UnaryMethod } from './unary.ts'

/** A cluster member and its current process. */
export interface Member {
  readonly id: string
  /** The client address, as host:port. */
  readonly address: string
  readonly pid: number
}

/** Rewrites the command line that starts a member. The result must `exec` the member, so that it keeps the process id. */
export type Launcher = (id: string, command: readonly string[]) => readonly string[]

export type Api = 'balsa' | 'etcd'

/** A system under comparison: three local nodes. Both systems receive the same requests. */
export interface System extends AsyncDisposable {
  readonly name: string
  /** The API used to call it. Balsa supports both. */
  readonly api: Api
  /** In both systems, the key and value are fields 1 and 2 of a put, and the key is field 1 of a get. */
  readonly put: UnaryMethod
  readonly get: UnaryMethod
  readonly range: UnaryMethod
  /** Extracts the revision from a put response. */
  readonly revisionOf: (response: object) => number
  /** Builds a request for up to `limit` entries with keys in [from, to). */
  readonly rangeOf: (from: Buffer, to: Buffer, limit: number) => object
  readonly members: () => readonly Member[]
  /** Returns the member that reports itself as leader, waiting for one if necessary. */
  readonly leader: () => Promise<Member>
  /** Returns the leader's Raft term, waiting for a leader if necessary. */
  readonly term: () => Promise<number>
  /** Returns the store's revision, using a linearizable read of one key. Every put increments it. */
  readonly revision: () => Promise<number>
  /** Puts several keys in one request. */
  readonly putMany: (pairs: readonly Pair[]) => Promise<void>
  /** Sends SIGKILL and resolves when the process has exited. */
  readonly kill: (member: Member) => Promise<void>
  /** Transfers leadership and resolves when the target has become leader. */
  readonly transfer: (from: Member, to: Member) => Promise<void>
  /** Restarts a killed member with its existing data. */
  readonly restart: (member: Member) => Promise<void>
}

export interface Pair {
  readonly key: Buffer
  readonly value: Buffer
}

/** Puts per request: the maximum that etcd allows by default. */
const BATCH = 128

/** Returns the key with the given number. */
export function keyName(number: number): Buffer {
  return Buffer.from(`key-${number}`)
}

/** Creates every key with a random value, before any measurement. */
export async function fill(system: System, keys: number, valueBytes: number): Promise<void> {
  let next = 0
  const worker = async (): Promise<void> => {
    while (next < keys) {
      const from = next
      next = Math.min(next + BATCH, keys)
      const pairs = Array.from({ length: next - from }, (_, i) => ({
        key: keyName(from + i),
        value: randomBytes(valueBytes),
      }))
      await system.putMany(pairs)
    }
  }
  await Promise.all(Array.from({ length: 8 }, worker))
}

/**
 * Retries until `attempt` returns a value, ignoring errors.
 * @throws the last attempt's error after `timeoutMs`
 */
export async function eventually<T>(attempt: () => Promise<T | undefined>, timeoutMs = 60_000): Promise<T> {
  const deadline = performance.now() + timeoutMs
  for (;;) {
    let lastError: unknown = new Error('timed out waiting for a result')
    try {
      const result = await attempt()
      if (result !== undefined) return result
    } catch (error) {
      lastError = error
    }
    if (performance.now() >= deadline) throw lastError
    await new Promise((resolve) => setTimeout(resolve, 50))
  }
}
