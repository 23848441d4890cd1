import type { OnceResult } from '../../../src/client/jobs/once.ts'
import type { Lock } from '../../../src/client/locks/locks.ts'
import {
  BalsaError,
  JobNotRecordedError,
  LockLostError,
  TaskStoppedError,
} from '../../../src/common/errors.ts'
import type { Process } from '../engine/process.ts'
import type { SimulatedAccess } from './access.ts'
import type { WorldView } from '../world-view.ts'
import type { JobBoard } from './job-board.ts'
import type { RequestLog } from './request-log.ts'
import type { WatchedJob } from './watched-job.ts'
import type { WatchedLock } from '../locks/watched-lock.ts'

/** The argument of a task. A leader's has no optional parts. */
export type Turn = Pick<Lock, 'key' | 'token' | 'signal'> & Partial<Pick<Lock, 'lossSignal' | 'markFinished'>>

export interface CallDeps {
  readonly world: WorldView
  readonly board: JobBoard
  readonly access: SimulatedAccess | undefined
  readonly process: Process
  readonly requests: RequestLog
}

/** The lock that a call's task gets, and its job, if any. */
export interface CallTarget {
  readonly lock: WatchedLock
  readonly job?: WatchedJob
}

/**
 * The kinds of task in the manual:
 *
 * - `plain` takes no argument. Only the application's own shutdown can cut it short.
 * - `abortable` returns early once its signal is aborted.
 * - `marking` does too, and calls `markFinished` when its work is done.
 */
export type TaskStyle = 'plain' | 'abortable' | 'marking'

/** One execution of a task, which returns this object as its result. */
export interface TaskRun {
  readonly turn: Turn
  /** Its lock keys, a job's own last. */
  readonly keys: readonly string[]
  /** False if it started right after a pause, when the key of its job's own lock may have been gone. */
  readonly hasAllKeys: boolean
  readonly style: TaskStyle
  /** `finished` if it did all its work, whatever happened to its signal. */
  state: 'running' | 'finished' | 'unfinished'
  thrown?: Error
}

/** The lease after which a lock's key is named. */
export function leaseOfKey(key: string): bigint {
  return BigInt(`0x${key.slice(key.lastIndexOf('/') + 1)}`)
}

/** Checks that one call of `runOnce`, `lock` or `lead` tells its task and its caller the truth. */
export class WatchedCall {
  readonly target: CallTarget
  readonly ttlMs: number
  /** Set if the call has a `waitMs`. */
  isImpatient = false
  readonly #deps: CallDeps
  readonly #wait = new AbortController()
  readonly #stop = new AbortController()
  readonly #startRevision: number
  readonly #calledAt: number
  #isStopped = false
  /** True if the manual warns that the task's job may run again, even if its work is done. */
  #mayRepeat = false
  #hasResponse = false
  #run: TaskRun | undefined

  /** Make the call immediately afterward. */
  constructor(deps: CallDeps, target: CallTarget, ttlMs: number) {
    this.#deps = deps
    this.target = target
    this.ttlMs = ttlMs
    this.#startRevision = deps.world.ledger.revision
    this.#calledAt = deps.world.events.now
    deps.world.checked('waiting for a lock')
    deps.requests.followNext(() => (this.#hasResponse = true))
  }

  get options(): { ttlMs: number; signal: AbortSignal; stopSignal: AbortSignal } {
    return { ttlMs: this.ttlMs, signal: this.#wait.signal, stopSignal: this.#stop.signal }
  }

  get isStopped(): boolean {
    return this.#isStopped
  }

  abortWait(): void {
    this.#wait.abort('the wait is over')
  }

  stop(): void {
    this.expectStop()
    this.#stop.abort('stop')
  }

  /** Call before closing the client. */
  expectStop(): void {
    this.#isStopped = true
  }

  taskStarted(turn: Turn, style: TaskStyle): TaskRun {
    const { board, process, world } = this.#deps
    const { job, lock } = this.target
    const { key, token, signal, lossSignal = signal } = turn
    world.trace.note(process.name, () => `starts a task under ${key} with token ${token}`)
    if (this.#isStopped) this.#broken('its task started after it was told to stop')
    const isNamed = job !== undefined && job.lock !== lock
    const own = isNamed && process.awake ? job.lock.first : undefined
    if (isNamed && process.awake && own === undefined) this.#broken("its task started without the job's lock")
    const keys = own ? [key, own.key] : [key]
    const run: TaskRun = { turn, style, keys, hasAllKeys: !isNamed || own !== undefined, state: 'running' }
    world.excuse('a task started right after a pause', !run.hasAllKeys)
    const holder = { holder: process.name, process }
    // A task that was merely told to stop still relies on its lock.
    lock.granted({ ...holder, key, token, signal: whileRunning(run, lossSignal) })
    if (own) job!.lock.granted({ ...holder, ...own, signal: whileRunning(run, signal) })
    job?.started(token, this.#calledAt)
    for (const each of keys) board.keysInUse.add(each)
    signal.addEventListener('abort', () => this.#checkLoss(run), { once: true })
    if (isNamed) world.countTurn('jobs under a named lock')
    return (this.#run = run)
  }

  taskEnded(run: TaskRun, isFinished: boolean): void {
    const { board, process, world } = this.#deps
    run.state = isFinished ? 'finished' : 'unfinished'
    const wasTold = run.style === 'plain' ? this.#isStopped : run.turn.signal.aborted
    this.#mayRepeat = run.style !== 'marking' && (wasTold || run.thrown !== undefined)
    world.excuse(
      'a task was stopped or threw',
      isFinished && this.#mayRepeat && this.target.job !== undefined,
    )
    if (isFinished && run.turn.signal.aborted) world.countTurn(`${run.style} tasks finished despite an abort`)
    world.trace.note(process.name, () => `leaves its task under ${run.turn.key} ${run.state}`)
    for (const key of run.keys) board.keysInUse.delete(key)
    if (this.#isStopped && !run.turn.signal.aborted) this.#broken('its task was not told to stop')
  }

  resolved({ ran, result }: OnceResult<TaskRun>): void {
    if (ran !== (this.#run !== undefined) || result !== this.#run)
      this.#broken(`it returned ran: ${ran}, which is not what its task did`)
    if (ran && (result.state !== 'finished' || result.thrown)) this.#broken('it succeeded, unlike its task')
    this.#expectRecord()
    this.target.job?.settled(this.#startRevision)
    this.#deps.world.countTurn(ran ? 'tasks succeeded' : 'jobs skipped')
  }

  rejected(error: unknown): void {
    const { world } = this.#deps
    const run = this.#run
    if (run === undefined) return this.gaveUp(error)
    const isSettled = run.state === 'finished' && !this.#mayRepeat
    if (error instanceof JobNotRecordedError) this.#checkUnrecorded(run, error)
    else if (isSettled) this.target.job?.settled(this.#startRevision)
    if (error === run.thrown) return world.countTurn('tasks threw')
    const saysRan = error instanceof JobNotRecordedError || (error instanceof LockLostError && !run.thrown)
    if (!saysRan || error.result !== (run.thrown ? undefined : run))
      return this.#broken(`its error hides what its task did: ${String(error)}`)
    if (error instanceof TaskStoppedError && (!this.#isStopped || isSettled))
      this.#broken('its task is wrongly reported as stopped')
    world.countTurn(error.name)
  }

  /** `lead` has returned. */
  resigned(): void {
    if (!this.#isStopped) this.#broken('it stopped campaigning by itself')
  }

  /** The call failed while it was waiting. */
  gaveUp(error: unknown): void {
    if (!(error instanceof BalsaError)) throw error
    if ('ran' in error || !this.#mayGiveUp(error)) this.#broken(`it gave up waiting: ${String(error)}`)
    this.#deps.world.countTurn(`waits ended ${error.code}`)
  }

  #mayGiveUp({ code }: BalsaError): boolean {
    const { access, world } = this.#deps
    switch (code) {
      case 'RESOURCE_EXHAUSTED':
        return world.excuse('a guard refuses the call')
      case 'INVALID_ARGUMENT':
        return world.excuse(
          'a key of the application is in the way',
          this.target.job?.hadForeignValue === true,
        )
      case 'UNAUTHENTICATED':
      case 'PERMISSION_DENIED':
        return world.excuse('access control is on', access !== undefined)
      default:
        return (
          this.isImpatient ||
          this.#isStopped ||
          this.#wait.signal.aborted ||
          world.excuse('the call has had no response', !this.#hasResponse)
        )
    }
  }

  #expectRecord(): void {
    if (this.target.job?.wasDoneSince(this.#startRevision) === false)
      this.#broken('it took the job for done, but there is no record')
  }

  #checkUnrecorded({ keys, hasAllKeys, state }: TaskRun, { code, reason, message }: BalsaError): void {
    const hasKeptLock = hasAllKeys && !this.#deps.world.ledger.leased.expiredKeys.has(keys.at(-1)!)
    if (state !== 'finished') this.#broken('it tried to record a task that did not finish')
    if (code === 'ABORTED' || (reason === 'QUOTA_EXCEEDED' && hasKeptLock))
      this.#broken(`neither a quota nor closing may prevent its record: ${message}`)
  }

  #checkLoss(run: TaskRun): void {
    if (run.state !== 'running' || this.#isStopped) return
    const cause: unknown = run.turn.signal.reason
    if (cause instanceof BalsaError && this.#isRealCause(run, cause))
      this.#deps.world.countTurn(`tasks lost ${cause.code}`)
    else this.#broken(`its task was aborted with the wrong cause: ${String(cause)}`)
  }

  #isRealCause({ keys, hasAllKeys }: TaskRun, { code }: BalsaError): boolean {
    const { access, requests, world } = this.#deps
    switch (code) {
      case 'ABORTED':
        return !hasAllKeys || keys.some((key) => world.ledger.newestOf(key)?.value === undefined)
      case 'TIMEOUT':
        return !hasAllKeys || keys.some((key) => !requests.refusedLeases.has(leaseOfKey(key)))
      default:
        return access !== undefined && (code === 'UNAUTHENTICATED' || code === 'PERMISSION_DENIED')
    }
  }

  #broken(what: string): void {
    const { job, lock } = this.target
    this.#deps.world.broken('tasks', `${this.#deps.process.name}, for ${job?.id ?? lock.name}: ${what}`)
  }
}

/** Counts as aborted once the task has ended, or has been told of this signal. */
function whileRunning(run: TaskRun, signal: AbortSignal): Pick<AbortSignal, 'aborted' | 'reason'> {
  return {
    get aborted() {
      return run.state !== 'running' || (signal.aborted && run.turn.signal.aborted)
    },
    reason: undefined,
  }
}
