import { fork, type ChildProcess } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { RUN_TYPESCRIPT } from '../scripts/lib/typescript.mjs'
import type { Report, Task } from './client-process.ts'
import { stopProcess } from './processes.ts'
import { resultOf, type LoadResult } from './load.ts'

const PROGRAM = fileURLToPath(new URL('client-process.ts', import.meta.url))

/** A result row, and the total number of writes by all clients, including the warm-up. */
export interface ClientsResult {
  readonly row: LoadResult
  readonly writes: { readonly begun: number; readonly acknowledged: number }
  readonly firstError: string | undefined
}

/** A pool of client processes, running on the Node.js binary in BALSA_NODE. */
export class Clients implements AsyncDisposable {
  readonly #children: readonly ChildProcess[]

  constructor(clients: number) {
    this.#children = Array.from({ length: clients }, () =>
      fork(PROGRAM, { execPath: process.env.BALSA_NODE ?? process.execPath, execArgv: RUN_TYPESCRIPT }),
    )
  }

  get pids(): number[] {
    return this.#children.map(({ pid }) => pid!)
  }

  /**
   * Runs the load on all clients, dividing `task.inFlight` among them.
   *
   * @param onStarted called when the last client has started its warm-up
   */
  async measure(task: Task, onStarted: () => void): Promise<ClientsResult> {
    let started = 0
    const used = this.#children.slice(0, task.inFlight)
    const reports = await Promise.all(
      used.map((child, i) => {
        const inFlight = Math.floor(task.inFlight / used.length) + (i < task.inFlight % used.length ? 1 : 0)
        return runTask(child, { ...task, inFlight }, () => {
          if (++started === used.length) onStarted()
        })
      }),
    )
    return {
      row: resultOf(
        task,
        reports.map(({ counted }) => counted),
      ),
      writes: {
        begun: reports.reduce((sum, { writes }) => sum + writes.begun, 0),
        acknowledged: reports.reduce((sum, { writes }) => sum + writes.acknowledged, 0),
      },
      firstError: reports.find(({ counted }) => counted.firstError !== undefined)?.counted.firstError,
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#children.map((child) => stopProcess(child, 'SIGTERM')))
  }
}

function runTask(
  child: ChildProcess,
  task: Task,
  onStarted: () => void,
): Promise<Extract<Report, { type: 'counted' }>> {
  return new Promise((resolve, reject) => {
    const onMessage = (report: Report): void => {
      if (report.type === 'begun') return onStarted()
      child.off('message', onMessage)
      child.off('exit', onExit)
      if (report.type === 'counted') resolve(report)
      else reject(new Error(report.text))
    }
    const onExit = (code: number | null): void =>
      reject(new Error(`a client process exited with code ${code}`))
    child.on('message', onMessage)
    child.once('exit', onExit)
    child.send(task)
  })
}
