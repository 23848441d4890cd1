import type { Caller } from '../../rpc/message-stream.ts'
import type { BudgetUser } from '../../rpc/response-budget.ts'
import { status } from '../../rpc/status.ts'
import type { UnaryCall } from '../../rpc/unary-call.ts'
import type { RangeQuery } from '../../wire/keys/range.ts'
import type { ReadResponse } from '../../wire/keys/reads.ts'
import { EtcdError, errors } from './errors.ts'
import type { EtcdNode } from './node.ts'

/** A large response is written to its stream in slices of this size. */
const SLICE_BYTES = 256 * 1024

/** gRPC encodes a message's length in four bytes. */
const MAX_MESSAGE_BYTES = 2 ** 32 - 1

/** Maximum number of times a job restarts because the revision it chose was compacted. */
const MAX_RESTARTS = 3

/** Response bytes that are produced only when the client is ready for them. */
export interface Deferred {
  readonly length: number
  produce(): AsyncIterable<Uint8Array> | Iterable<Uint8Array>
}

/** A part of an encoded response. */
export type Part = Uint8Array | Deferred

/** The total size of the parts, in bytes. */
export function lengthOf(parts: readonly Part[]): number {
  return parts.reduce((sum, { length }) => sum + length, 0)
}

/** Yields the bytes of the parts, emptying the array so that they can be garbage-collected once sent. */
export async function* drain(parts: Part[]): AsyncGenerator<Uint8Array> {
  for (parts.reverse(); parts.length > 0;) {
    const part = parts.pop()!
    if (part instanceof Uint8Array) yield part
    else yield* part.produce()
  }
}

/** Like `drain`, but in groups of `SLICE_BYTES`, because each takes at least one write to the socket. */
async function* slicesOf(parts: Part[]): AsyncGenerator<Uint8Array[]> {
  let slice: Uint8Array[] = []
  let room = SLICE_BYTES
  for await (let bytes of drain(parts)) {
    while (bytes.length > room) {
      yield [...slice, bytes.subarray(0, room)]
      bytes = bytes.subarray(room)
      slice = []
      room = SLICE_BYTES
    }
    slice.push(bytes)
    room -= bytes.length
  }
  yield slice
}

/** A response that is built by a job and sent at the client's pace. */
export class PacedResponse {
  readonly build: (job: ReadJob) => Promise<Part[]>
  readonly #node: EtcdNode

  constructor(node: EtcdNode, build: (job: ReadJob) => Promise<Part[]>) {
    this.#node = node
    this.build = build
  }

  /** Rejects with EtcdError, possibly after part of the response has been sent. */
  send(call: UnaryCall): Promise<void> {
    return ReadJob.run(this.#node, call, async (job) => {
      const { budget } = job.node
      let parts = await job.withRestarts(this.build)
      // A single large value fits in one page, so it was read without admission.
      if (budget.isTight && lengthOf(parts) > budget.smallBytes && !job.tryAdmit()) {
        parts.length = 0
        await job.acquireSlot()
        parts = await job.withRestarts(this.build)
      }
      const length = lengthOf(parts)
      if (length > MAX_MESSAGE_BYTES) throw errors.responseTooLarge
      if (length > budget.smallBytes && job.isLarge && call.respondInSlices !== undefined) {
        const body = call.respondInSlices(length)
        for await (const slice of slicesOf(parts)) {
          let drained: Promise<void> | undefined
          for (const bytes of slice) drained = body.write(bytes)
          await job.awaitClient(drained)
          await job.pause()
        }
        return body.end()
      }
      if (parts.every((part) => part instanceof Uint8Array)) return call.respond(parts)
      if (job.isLarge) await job.reserve(lengthOf(parts.filter((part) => !(part instanceof Uint8Array))))
      const chunks: Uint8Array[] = []
      for await (const bytes of drain(parts)) {
        chunks.push(bytes)
        await job.pause()
      }
      call.respond(chunks)
    })
  }
}

/**
 * One etcd API read, which may span many pages. It yields to other work, stops when the caller cancels, and counts
 * against the node's response budget once it turns out to be large. Its methods reject with EtcdError.
 */
export class ReadJob implements BudgetUser {
  readonly node: EtcdNode
  readonly connection: unknown
  /** The caller to pass to the store. A call has only one cancellation listener, and the store needs one too. */
  readonly caller: Caller & { cancelled: boolean }
  /** True once the job has been admitted to the budget. */
  isLarge = false
  /** Total size of the pages read so far. */
  readBytes = 0
  #sortedBytes = 0
  #stopError: EtcdError | undefined
  #interrupt: ((error: EtcdError) => void) | undefined
  #cancelRead: (() => void) | undefined
  /** Undefined until its first step, which never waits: most jobs have no other. */
  #resumedAt: number | undefined
  /** True if a revision that the job chose itself has been compacted. */
  #wasCompacted = false
  /** The highest revision returned by a read of the latest state. */
  #chosenRevision = 0

  private constructor(node: EtcdNode, caller: Caller) {
    this.node = node
    this.connection = caller.connection
    this.caller = {
      peerName: caller.peerName,
      authorization: caller.authorization,
      trace: caller.trace,
      span: caller.span,
      connection: caller.connection,
      address: caller.address,
      account: caller.account,
      deadline: caller.deadline ?? Infinity,
      needsLeader: caller.needsLeader ?? false,
      triesOtherNodes: caller.triesOtherNodes ?? false,
      needsCurrentReads: caller.needsCurrentReads ?? false,
      cancelled: false,
      onCancel: (listener) => void (this.#cancelRead = listener),
    }
    if (caller.cancelled === true) this.#stop(errors.canceled)
    else caller.onCancel?.(() => this.#stop(errors.canceled))
  }

  /** Runs `work` as a job, then releases its share of the budget. */
  static async run<Result>(
    node: EtcdNode,
    caller: Caller,
    work: (job: ReadJob) => Promise<Result>,
  ): Promise<Result> {
    const job = new ReadJob(node, caller)
    try {
      return await work(job)
    } finally {
      node.budget.release(job)
    }
  }

  /**
   * Reruns `build` if its revision is compacted meanwhile: a client reading the latest state does not expect that
   * error.
   */
  async withRestarts<Result>(build: (job: ReadJob) => Promise<Result>): Promise<Result> {
    for (let restarts = 0; ; restarts++) {
      try {
        return await build(this)
      } catch (error) {
        if (!this.#wasCompacted || restarts === MAX_RESTARTS) throw error
        this.node.budget.release(this)
        this.#wasCompacted = this.isLarge = false
        this.readBytes = this.#sortedBytes = 0
      }
    }
  }

  /**
   * Reads a page of at most about `pageBytes`.
   *
   * @param revision 0 for the latest revision
   */
  async read(
    range: RangeQuery,
    revision: number,
    isStale: boolean,
    pageBytes: number,
  ): Promise<ReadResponse> {
    await this.pause()
    const consistency = isStale ? 'stale' : 'linearizable'
    try {
      const response = await this.node.store.read(
        { keys: [], range, consistency, revision, pageBytes },
        this.caller,
      )
      if (revision === 0) this.#chosenRevision = Math.max(this.#chosenRevision, response.revision)
      return response
    } catch (error) {
      this.#wasCompacted = error === errors.compacted && revision === this.#chosenRevision
      throw this.#stopError ?? error
    }
  }

  /** Yields to other work if the turn has no time left. */
  async pause(): Promise<void> {
    const { scheduler } = this.node.replica
    this.#resumedAt =
      this.#resumedAt === undefined ? scheduler.clock.now() : await scheduler.pause(this.#resumedAt)
    if (this.#stopError !== undefined) throw this.#stopError
  }

  /** Returns true if the job is admitted to the budget without waiting. */
  tryAdmit(): boolean {
    if (this.#stopError !== undefined) throw this.#stopError
    return (this.isLarge = this.node.budget.tryAdmit(this))
  }

  async acquireSlot(): Promise<void> {
    if (this.tryAdmit()) return
    await this.#wait((resolve, reject) => {
      if (!this.node.budget.enqueue(this, resolve)) reject(errors.tooManyRequests)
    })
    this.isLarge = true
  }

  /** Returns true if the job may hold these bytes in memory instead of reading them again later. */
  tryReserve(bytes: number): boolean {
    if (this.#stopError !== undefined) throw this.#stopError
    return !this.isLarge || this.node.budget.tryReserve(this, bytes)
  }

  /** Waits until the job may hold these bytes in memory. */
  async reserve(bytes: number): Promise<void> {
    if (this.isLarge && bytes > 0) await this.#wait((resolve) => this.node.budget.grow(this, bytes, resolve))
  }

  /**
   * Like `reserve`, but for a sort, which cannot be sent in pages. Rejects if the job's sorts exceed the node's
   * memory limit.
   */
  async reserveForSort(bytes: number): Promise<void> {
    const { maxResponseBytes } = this.node.budget
    this.#sortedBytes += Math.max(0, bytes)
    if (this.#sortedBytes <= maxResponseBytes) return this.reserve(bytes)
    const available = `${Math.floor(maxResponseBytes / 2 ** 20)} MiB`
    throw new EtcdError(
      status.RESOURCE_EXHAUSTED,
      `the sort needs more than the ${available} available on this node: add or lower the limit, or give the node more memory`,
    )
  }

  /**
   * Waits for the client to read.
   *
   * @param drained undefined if there is no need to wait
   */
  async awaitClient(drained: Promise<void> | undefined): Promise<void> {
    if (drained === undefined) return
    const timer = this.node.budget.awaitClient(this)
    try {
      await this.#wait((resolve, reject) => void drained.then(resolve, reject))
    } finally {
      timer.cancel()
      drained.catch(() => {})
    }
  }

  evict(): void {
    this.#stop(errors.stalled)
  }

  #wait(start: (resolve: () => void, reject: (error: unknown) => void) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#stopError !== undefined) return reject(this.#stopError)
      this.#interrupt = reject
      start(resolve, reject)
    })
  }

  #stop(error: EtcdError): void {
    this.#stopError ??= error
    this.caller.cancelled = true
    this.node.budget.release(this)
    this.#interrupt?.(error)
    this.#cancelRead?.()
  }
}
