import { fork } from 'node:child_process'
import { availableParallelism } from 'node:os'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from '../../scripts/lib/typescript.mjs'
import type { PlanOptions } from './plan.ts'
import type { RunResult } from './run.ts'

/** Everything that identifies a run, in a form that can be sent to a worker or typed on a command line. */
export interface RunRequest extends PlanOptions {
  readonly seed: number
}

/**
 * The young generation is large enough for what one event allocates. Stack traces are disabled because clients create
 * hundreds of errors, and a failing seed is replayed with stack traces anyway.
 */
const NODE_FLAGS = [...RUN_TYPESCRIPT, '--max-semi-space-size=32', '--stack-trace-limit=0']

const WORKER = fileURLToPath(new URL('worker.ts', import.meta.url))

/** One process per CPU. */
export function defaultJobs(): number {
  return availableParallelism()
}

/** A run is assumed to be stuck in a loop and killed after this many seconds. Most take less than one. */
const RUN_TIMEOUT_S = 90

/** A worker is replaced after this many runs, which bounds whatever V8 and Node accumulate: megabytes per swarm run. */
const MAX_RUNS_PER_PROCESS = 250

/**
 * Runs the requests returned by `next` in `jobs` processes, until there are no more. Histories are not sent back, so
 * they are empty in the results.
 *
 * @param lost called with the reason when a run times out or its process exits (out of memory, for example); the
 *   remaining runs continue in a new process
 * @throws if a process exits before any run has completed, or if a run is lost and `lost` is not given
 */
export async function runAll(
  jobs: number,
  next: () => RunRequest | undefined,
  done: (result: RunResult) => void,
  lost?: (request: RunRequest, reason: string) => void,
): Promise<void> {
  let anyCompleted = false
  const lane = async (): Promise<void> => {
    for (let request = next(); request !== undefined; request = next()) await runWorker(request)
  }
  const runWorker = (first: RunRequest): Promise<void> =>
    new Promise((resolve, reject) => {
      let request: RunRequest | undefined = first
      let runs = 0
      const child = fork(WORKER, { execArgv: NODE_FLAGS, serialization: 'advanced' })
      let timedOut = false
      let timer: NodeJS.Timeout | undefined
      const send = (): void => {
        timer = setTimeout(() => {
          timedOut = true
          child.kill('SIGKILL')
        }, RUN_TIMEOUT_S * 1000)
        child.send(request!)
      }
      child.on('message', (result: RunResult) => {
        clearTimeout(timer)
        anyCompleted = true
        done(result)
        request = ++runs < MAX_RUNS_PER_PROCESS ? next() : undefined
        if (request === undefined) child.disconnect()
        else send()
      })
      child.on('error', reject)
      child.on('exit', (code, signal) => {
        clearTimeout(timer)
        const reason = timedOut ? `timed out after ${RUN_TIMEOUT_S} s` : `worker exited: ${signal ?? code}`
        if (request !== undefined && (lost === undefined || !(anyCompleted || timedOut))) {
          reject(new Error(`seed ${request.seed}: ${reason}`))
          return
        }
        if (request !== undefined) lost!(request, reason)
        resolve()
      })
      send()
    })
  await Promise.all(Array.from({ length: jobs }, lane))
}
