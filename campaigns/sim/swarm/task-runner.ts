import type { OnceResult } from '../../../src/client/jobs/once.ts'
import { type Mirror, waitForRevision } from '../../../src/client/watches/mirror.ts'
import { AbortedError, BalsaError } from '../../../src/common/errors.ts'
import { DAY_MS } from '../../../src/common/units.ts'
import { expectDeadHolderExpiry } from './expiry-bound.ts'
import type { Swarm } from './swarm.ts'
import type { WorldView } from '../world-view.ts'
import { Contender } from '../locks/contender.ts'
import type { JobBoard } from './job-board.ts'
import { RequestLog } from './request-log.ts'
import {
  type CallTarget,
  leaseOfKey,
  type TaskRun,
  type TaskStyle,
  type Turn,
  WatchedCall,
} from './watched-call.ts'
import { FOREIGN_VALUE, JOB_PREFIX, type WatchedJob } from './watched-job.ts'

/** With two, whatever happens to one call's process or client also hits the other, at any stage. */
const CONCURRENT_CALLS = 2

/** The mean times of a task, of its cleanup after an abort, and between two calls, in milliseconds. */
const WORK_MS = 200
const CLEANUP_MS = 200
const THINK_MS = 250

/** The delay before a call that must eventually succeed is repeated, in milliseconds. */
const RETRY_MS = 500

const STYLES: readonly TaskStyle[] = ['plain', 'abortable', 'marking']

/** Something that happens while a task runs. */
interface Mishap {
  readonly weight: number
  /** If true, the task runs for longer than its TTL, unless it is aborted. */
  readonly isLong?: boolean
  readonly happen: () => void
}

/** Runs tasks with the library's `runOnce`, `lock` and `lead`, disturbs them, and mirrors the keys of the jobs. */
export class TaskRunner extends Contender {
  readonly #swarm: Swarm
  readonly #board: JobBoard
  /** The calls in progress on the current client. */
  readonly #calls = new Set<WatchedCall>()
  #requests!: RequestLog
  #mirror: Mirror | undefined
  /** The mirror that has completed a wait since the faults ended. */
  #awaitedMirror: Mirror | undefined
  #isDone = false

  constructor(world: WorldView, name: string, swarm: Swarm) {
    super(world, name)
    this.#swarm = swarm
    this.#board = swarm.jobs!
  }

  get isServed(): boolean {
    if (this.#mirror === undefined || this.#mirror !== this.#awaitedMirror) return false
    return this.#isDone && this.#mirror.revision >= this.#board.revision
  }

  start(): void {
    this.#adoptClient()
    this.#work().catch((error: unknown) => this.world.threw(error))
  }

  override end(): void {
    if (this.#mirror !== undefined) this.#board.checkMirror(this.#mirror)
    super.end()
  }

  #adoptClient(): void {
    this.#calls.clear()
    this.#requests = new RequestLog(this.client)
    this.#keepMirroring().catch((error: unknown) => this.world.threw(error))
  }

  async #work(): Promise<void> {
    const { process, rng, world } = this
    const loop = async (): Promise<void> => {
      while (world.isInjectingFaults) {
        await this.#callAnything()
        await process.sleep(rng.exponential(THINK_MS))
      }
    }
    await Promise.all(Array.from({ length: CONCURRENT_CALLS }, loop))
    while (!(await this.#runJob(this.#board.lastJob))) await process.sleep(RETRY_MS)
    while (!(await this.#lead())) await process.sleep(RETRY_MS)
    this.#isDone = true
  }

  // ---- calls ----

  async #callAnything(): Promise<unknown> {
    const roll = this.rng.below(100)
    if (roll < 15) return this.#lock()
    if (roll < 27) return this.#lead()
    const job = this.#board.pickJob(this.rng)
    if (roll >= 80 && job.isDoneSince(this.world.ledger.revision)) return this.#skipJob(job)
    // An application that gets an error tries again, which is when finished work would be repeated.
    return (await this.#runJob(job)) || this.#runJob(job)
  }

  #newCall(target: CallTarget): WatchedCall {
    const { process, rng, world } = this
    const deps = { world, process, board: this.#board, access: this.#swarm.access, requests: this.#requests }
    const call = new WatchedCall(deps, target, Math.round(rng.between(1000, 2500)))
    this.#calls.add(call)
    if (rng.chance(0.15))
      this.#disturbIn(rng.exponential(rng.pick([10, 1000])), () =>
        rng.chance(0.5) ? call.abortWait() : call.stop(),
      )
    return call
  }

  /** Resolves to true if the call succeeds. */
  async #settle(call: WatchedCall, outcome: Promise<OnceResult<TaskRun>>): Promise<boolean> {
    try {
      call.resolved(await outcome)
      return true
    } catch (error) {
      call.rejected(error)
      return false
    } finally {
      this.#calls.delete(call)
    }
  }

  #lock(): Promise<boolean> {
    const lock = this.rng.pick(this.world.locks)
    const call = this.#newCall({ lock })
    const options = { ...call.options, permits: lock.permits }
    const outcome = this.client.lock(
      lock.name,
      (turn) => this.#perform(call, turn, this.rng.pick(STYLES)),
      options,
    )
    return this.#settle(
      call,
      outcome.then((result) => ({ ran: true, result })),
    )
  }

  #runJob(job: WatchedJob): Promise<boolean> {
    const { rng, world } = this
    const named = rng.chance(0.25) ? world.locks[0] : undefined
    const rememberMs = world.isInjectingFaults ? rng.pick([DAY_MS, Infinity, 100, 2500]) : DAY_MS
    const waitMs = world.isInjectingFaults && rng.chance(0.1) ? rng.pick([0, 500]) : undefined
    const call = this.#newCall({ job, lock: named ?? job.lock })
    call.isImpatient = waitMs !== undefined
    const task = (turn: Turn): Promise<TaskRun> =>
      this.#perform(call, turn, rng.pick(STYLES), (token) => job.finished(token, rememberMs))
    const options = { ...call.options, lock: named?.name, rememberMs, waitMs, details: rng.chance(0.8) }
    return this.#settle(call, this.client.runOnce(job.id, task, options))
  }

  /** Calls a finished job with a client that does nothing else, and counts its writes. */
  async #skipJob(job: WatchedJob): Promise<void> {
    const { revision } = this.world.ledger
    const client = this.connect()
    const requests = new RequestLog(client)
    // The record may expire in the meantime.
    const decline = (): Promise<never> => Promise.reject(new AbortedError('declined'))
    await client
      .runOnce(job.id, decline, { rememberMs: DAY_MS, ttlMs: 1000, waitMs: 0 })
      .catch(ignoreBalsaError)
    await client.close()
    if (!job.isDoneSince(revision)) return
    this.count('skips counted')
    if (requests.writes > 0)
      this.world.broken('jobs', `${job.id}: skipping it took ${requests.writes} write(s)`)
  }

  /** Campaigns until a term has lasted as long as its task. Resolves to false if the call fails first. */
  async #lead(): Promise<boolean> {
    const { election } = this.#board
    const call = this.#newCall({ lock: election })
    const serve = async (term: Turn): Promise<void> => {
      this.count('terms')
      await this.#perform(call, term, 'abortable')
      if (!term.signal.aborted) call.stop()
    }
    try {
      const option = this.rng.pick(['signal', 'stopSignal'])
      await this.client.lead(election.name, serve, { ttlMs: call.ttlMs, [option]: call.options.stopSignal })
      call.resigned()
      return true
    } catch (error) {
      call.gaveUp(error)
      return false
    } finally {
      this.#calls.delete(call)
    }
  }

  async #keepMirroring(): Promise<void> {
    const { client, process } = this
    this.#mirror = undefined
    for (; this.client === client; await process.sleep(RETRY_MS)) {
      const mirror = await client.mirror({ prefix: JOB_PREFIX }, { wait: true }).catch(ignoreBalsaError)
      if (mirror === undefined) continue
      const check = (): void => this.#board.checkMirror(mirror)
      this.#mirror = mirror.on('change', check).on('connect', check).on('disconnect', check)
      this.count('mirrors')
      this.#awaitRevisions(mirror).catch((error: unknown) => this.world.threw(error))
      const { code, message } = await new Promise<BalsaError>((resolve) => mirror.on('error', resolve))
      if (code !== 'UNAUTHENTICATED' && code !== 'PERMISSION_DENIED')
        this.world.broken('mirrors', `the mirror of ${this.name} stopped: ${message}`)
      this.#mirror = undefined
    }
  }

  /** A wait for a committed revision ends with the mirror at that revision, and fails only if the mirror stops. */
  async #awaitRevisions(mirror: Mirror): Promise<void> {
    const { process, rng, world } = this
    for (let isLast = false; !isLast;) {
      await process.sleep(rng.exponential(THINK_MS))
      isLast = !world.isInjectingFaults
      const { revision } = world.ledger
      try {
        await waitForRevision(mirror, revision, { timeoutMs: DAY_MS })
      } catch (error) {
        // Its `error` event may still be on the way.
        await process.sleep(1)
        if (this.#mirror === mirror)
          world.broken('mirrors', `a wait of ${this.name} failed: ${String(error)}`)
        return
      }
      if (mirror.revision < revision)
        world.broken('mirrors', `a wait for revision ${revision} ended at ${mirror.revision}`)
      this.#board.checkMirror(mirror)
      this.count('mirror waits')
    }
    if (this.#mirror === mirror) this.#awaitedMirror = mirror
  }

  // ---- tasks ----

  async #perform(
    call: WatchedCall,
    argument: Turn,
    style: TaskStyle,
    onFinished?: (token: number) => void,
  ): Promise<TaskRun> {
    const { process, rng, world } = this
    const turn = style === 'plain' ? peekAt(argument) : argument
    const { signal, markFinished } = turn
    const run = call.taskStarted(turn, style)
    let workMs = rng.exponential(WORK_MS)
    if (world.isInjectingFaults && rng.chance(0.6)) {
      const { happen, isLong } = rng.weighted(this.#mishapsOf(call, run), ({ weight }) => weight)
      // Some come just too late, while the library records the job or releases the lock.
      this.#disturbIn(rng.chance(0.8) ? rng.between(0, workMs) : workMs + rng.exponential(5), happen)
      if (isLong) workMs += call.ttlMs
    }
    // An abort during the last piece of work comes too late to cut it short.
    const heedsAbort = rng.chance(0.7)
    let isFinished = await new Promise<boolean>((resolve) => {
      if (heedsAbort && style !== 'plain')
        signal.addEventListener('abort', () => resolve(false), { once: true })
      void process.sleep(workMs).then(() => resolve(!(heedsAbort && call.isStopped)))
    })
    if (signal.aborted) await process.sleep(rng.chance(0.1) ? 1.5 * call.ttlMs : rng.exponential(CLEANUP_MS))
    if (call.target.lock !== this.#board.election && world.isInjectingFaults && rng.chance(0.15)) {
      run.thrown = new Error('failed')
      // Otherwise, only its cleanup has failed.
      if (rng.chance(0.6)) isFinished = false
    }
    if (isFinished && style === 'marking') markFinished!()
    call.taskEnded(run, isFinished)
    if (isFinished) onFinished?.(turn.token)
    if (run.thrown) throw run.thrown
    return run
  }

  #mishapsOf(call: WatchedCall, { turn: { key }, style }: TaskRun): Mishap[] {
    const { name, rng, world } = this
    const { access, quotas } = this.#swarm
    const { job } = call.target
    const longMs = call.ttlMs * rng.between(0.7, 1.6)
    const die = (): void => {
      this.die()
      expectDeadHolderExpiry(world, leaseOfKey(key), call.ttlMs).catch((error: unknown) => world.threw(error))
    }
    const takeRecordKey = (): void =>
      void this.client.cas(job!.recordKey, { absent: true }, FOREIGN_VALUE).catch(ignoreBalsaError)
    const hasQuota = job !== undefined && world.plan.swarm!.features.has('quotas')
    return [
      { weight: 1, happen: () => call.abortWait() },
      { weight: job ? 8 : 3, happen: () => call.stop() },
      { weight: 3, happen: () => this.#replaceClient() },
      { weight: 1, happen: die },
      { weight: 1, happen: () => this.stall(longMs) },
      // Like a migration that blocks the event loop, and then goes on.
      { weight: job && style === 'plain' ? 15 : 0, happen: () => this.stall(call.ttlMs), isLong: true },
      { weight: 2, happen: () => this.#cutOff(longMs), isLong: rng.chance(0.5) },
      { weight: job ? 6 : 0, happen: takeRecordKey },
      { weight: hasQuota ? 4 : 0, happen: () => quotas!.fill(job!.id + rng.pick(['', '/']), longMs) },
      { weight: access ? 3 : 0, happen: () => access!.expireToken(name, longMs), isLong: rng.chance(0.7) },
      { weight: access ? 4 : 0, happen: () => access!.revokeRole(name), isLong: true },
    ]
  }

  #disturbIn(milliseconds: number, disturb: () => void): void {
    this.process.clock.after(milliseconds, () => {
      if (this.world.isInjectingFaults) disturb()
    })
  }

  #replaceClient(): void {
    this.count('clients closed')
    this.world.trace.note(this.name, () => 'closes its client')
    for (const call of this.#calls) call.expectStop()
    void this.client.close()
    this.client = this.connect()
    this.#adoptClient()
  }

  #cutOff(milliseconds: number): void {
    const { name, world } = this
    const links = world.ids.flatMap((id) => [[name, id] as const, [id, name] as const])
    this.count('outages')
    world.trace.note(name, () => `is cut off for ${Math.round(milliseconds)} ms`)
    for (const link of links) world.network.block(...link)
    world.undoAfter(milliseconds, () => links.forEach((link) => world.network.unblock(...link)))
  }
}

/** The checks need the lock even of a task that never reads it. Like a debugger, this goes unnoticed. */
function peekAt(turn: Turn): Turn {
  const { key, token, signal } = Object.getOwnPropertyDescriptors(turn)
  return { key: key.value!, token: token.value!, signal: signal.value! }
}

function ignoreBalsaError(error: unknown): undefined {
  if (!(error instanceof BalsaError)) throw error
  return undefined
}
