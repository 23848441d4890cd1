import type { LockMode } from '../../../src/coordination/lock-queue.ts'
import type { Lease } from '../../../src/client/leases/leases.ts'
import { BalsaError } from '../../../src/common/errors.ts'
import { type ErrorDetail, errorIn, toError } from '../../../src/wire/errors/error-detail.ts'
import { waiterKey } from '../../../src/coordination/lock-transactions.ts'
import { NO_BYTES } from '../../../src/wire/encoding/protobuf.ts'
import {
  finishJobMethod,
  jobHandle,
  lockMethod,
  type LocksMethod,
  startJobMethod,
  unlockMethod,
} from '../../../src/wire/unary/locks.ts'
import { clientAddress } from '../engine/addresses.ts'
import { CLIENT_STALL_TIMEOUT_MS } from '../engine/network.ts'
import { callOver } from '../engine/unary.ts'
import { Contender } from '../locks/contender.ts'
import type { WatchedLock } from '../locks/watched-lock.ts'
import type { WorldView } from '../world-view.ts'
import { ImpatientCaller } from './impatient-caller.ts'
import type { JobBoard } from './job-board.ts'
import type { WatchedJob } from './watched-job.ts'

/** The mean time of a task, and the pause before a call is repeated, in milliseconds. */
const WORK_MS = 200
const RETRY_MS = 100

/** A try that has had no response for this many milliseconds is repeated. During faults, it is often much sooner. */
const TRY_MS = 2000

/**
 * A program in another language, which takes locks and runs jobs with the Locks service. It repeats calls at random
 * nodes, and those may learn only later that the earlier try was canceled. It uses the library only for its leases.
 */
export class ServiceCaller extends Contender {
  readonly #board: JobBoard
  /** Another process on the same machine, which is never killed. */
  #impatient: ImpatientCaller | undefined
  #isDone = false

  constructor(world: WorldView, name: string, board: JobBoard) {
    super(world, name)
    this.#board = board
  }

  get isServed(): boolean {
    return this.#isDone && this.#impatient!.isServed
  }

  get abandonedKey(): string | undefined {
    return this.#impatient?.abandonedKey
  }

  override end(): void {
    super.end()
    this.#impatient?.end()
  }

  start(): void {
    if (this.#impatient === undefined) {
      this.#impatient = new ImpatientCaller(this.world, this.name)
      this.#impatient.start()
    }
    this.#work().catch((error: unknown) => this.world.threw(error))
  }

  async #work(): Promise<void> {
    const { process, rng, world } = this
    while (world.isInjectingFaults) {
      await this.#takeTurn(rng.chance(0.6) ? this.#board.pickJob(rng) : undefined)
      await process.sleep(rng.exponential(WORK_MS))
    }
    for (const job of [this.#board.lastJob, undefined])
      while (!(await this.#takeTurn(job))) await process.sleep(5 * RETRY_MS)
    this.#isDone = true
  }

  /** Runs a job, or else takes a lock. Resolves to false after an error. */
  async #takeTurn(job: WatchedJob | undefined): Promise<boolean> {
    const noWait = this.world.isInjectingFaults && this.rng.chance(0.25)
    let lease: Lease | undefined
    try {
      lease = await this.client.lease({ ttlMs: Math.round(this.rng.between(1000, 2500)) })
      await (job === undefined ? this.#lock(lease, noWait) : this.#runJob(job, lease, noWait))
      return true
    } catch (error) {
      if (!(error instanceof BalsaError)) throw error
      if (
        (error.code === 'LOCKED' && !noWait) ||
        (error.reason === 'INVALID_REQUEST' && !job?.hadForeignValue)
      )
        this.world.broken('locks', `${this.name} was wrongly refused: ${error.message}`)
      this.count(`service calls failed ${error.code}`)
      return false
    } finally {
      void lease?.[Symbol.asyncDispose]()
    }
  }

  async #lock(lease: Lease, noWait: boolean): Promise<void> {
    const lock = this.rng.pick(this.world.locks)
    const request = {
      name: lock.name,
      lease: BigInt(lease.id),
      permits: lock.permits,
      mode: lock.pickMode(this.rng),
      value: NO_BYTES,
      noWait,
    }
    const { token } = await this.#call(lockMethod, request, lease)
    await this.#hold(lease, new Map([[lock, token]]), request.mode)
    await this.#call(unlockMethod, { ...request, token }, lease)
    this.count('service locks')
  }

  async #runJob(job: WatchedJob, lease: Lease, noWait: boolean): Promise<void> {
    const { rng, world } = this
    const broken = (what: string): void => world.broken('jobs', `${this.name}, for ${job.id}: ${what}`)
    const named = rng.chance(0.3) ? world.locks[0] : undefined
    const rememberMs = world.isInjectingFaults ? rng.pick([0, 100, 2500]) : 0
    const terms = { lock: named?.name ?? '', rememberMs, rememberForever: rememberMs === 0, noWait }
    const request = { id: job.id, lease: BigInt(lease.id), ...terms }
    const since = world.ledger.revision
    const calledAt = world.events.now
    const { decision, handle, token } = await this.#call(startJobMethod, request, lease)
    this.count(`service jobs ${decision}`)
    if (decision === 'busy' && !noWait) broken('it did not wait')
    if (decision === 'done' && !job.wasDoneSince(since)) broken('it was skipped without a record')
    if (decision !== 'run') return
    job.started(token, calledAt)
    await this.#hold(
      lease,
      new Map([
        [job.lock, jobHandle.decode(handle).idToken],
        [named ?? job.lock, token],
      ]),
    )
    const succeeded = !world.isInjectingFaults || rng.chance(0.7)
    if (succeeded) job.finished(token, rememberMs || Infinity)
    const isLost = world.ledger.leased.expiredKeys.has(waiterKey(job.id, request.lease))
    const { held } = await this.#call(finishJobMethod, { handle, succeeded, failure: '' }, lease)
    if (held && isLost) broken('its lock had expired, but is reported as held')
    if (succeeded && !job.wasDoneSince(since)) broken('it finished without a record')
    if (succeeded) job.settled(since)
  }

  async #hold(lease: Lease, tokens: ReadonlyMap<WatchedLock, number>, mode?: LockMode): Promise<void> {
    const { name, process, rng, world } = this
    let isOver = false
    const signal = {
      get aborted() {
        return isOver || lease.signal.aborted
      },
      reason: undefined,
    }
    for (const [lock, token] of tokens) {
      world.trace.note(name, () => `acquires ${lock.name} with token ${token}`)
      lock.granted({
        holder: name,
        process,
        key: waiterKey(lock.name, BigInt(lease.id)),
        token,
        signal,
        mode,
      })
    }
    if (world.isInjectingFaults && rng.chance(0.1)) {
      if (rng.chance(0.5)) this.die()
      else this.stall(2 * lease.ttlMs)
    }
    await process.sleep(rng.exponential(WORK_MS))
    isOver = true
  }

  /** Repeats a call for as long as the lease lasts. */
  async #call<Request, Response>(
    method: LocksMethod<Request, Response>,
    request: Request,
    lease: Lease,
  ): Promise<Response> {
    for (;;) {
      const outcome = await this.#try(method.path, method.request.encode(request))
      if (outcome instanceof Uint8Array) return method.response.decode(outcome)
      if (outcome !== undefined && outcome.code !== 'UNAVAILABLE') throw toError(outcome, { write: true })
      lease.signal.throwIfAborted()
      this.count('service retries')
      await this.process.sleep(this.rng.pick([0, RETRY_MS]))
    }
  }

  /** Resolves to undefined if there is no response. */
  #try(path: string, request: Uint8Array): Promise<Uint8Array | ErrorDetail | undefined> {
    const { process, rng, world } = this
    const dial = world.network.dialer(process, CLIENT_STALL_TIMEOUT_MS)
    const tryMs = world.isInjectingFaults ? rng.exponential(rng.pick([10, 100, TRY_MS])) : TRY_MS
    return new Promise((resolve) => {
      const call = callOver(dial, clientAddress(rng.pick(world.ids)), path, request, [], {
        succeeded: (response) => resolve(response),
        failed: (_, trailers) => resolve(errorIn(trailers)),
      })
      process.clock.after(tryMs, () => resolve(undefined))
      process.clock.after(tryMs + rng.exponential(rng.pick([1, WORK_MS])), () =>
        rng.chance(0.5) ? call.abort() : call.end(),
      )
    })
  }
}
