import { once } from 'node:events'
import { Worker } from 'node:worker_threads'

const PROGRAM = `
const { parentPort } = require('node:worker_threads')
const delays = require('node:perf_hooks').monitorEventLoopDelay({ resolution: 10 })
delays.enable()
parentPort.on('message', () => parentPort.postMessage(Math.max(0, delays.max / 1e6 - 10)))
`

/** A control for the nodes' pauses: a thread that does nothing, so that only the machine can delay it. */
export class MachinePauses implements AsyncDisposable {
  readonly #worker = new Worker(PROGRAM, { eval: true, execArgv: [] })

  async longestMs(): Promise<number> {
    this.#worker.postMessage(null)
    const [milliseconds] = (await once(this.#worker, 'message')) as [number]
    return milliseconds
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#worker.terminate()
  }
}
