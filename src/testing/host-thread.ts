import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { MessageChannel, Worker } from 'node:worker_threads'
import { InvalidArgumentError, UnavailableError } from '../index.ts'
import type { Command, Failure, HostInfo, HostOptions } from './host.ts'

/** Always the built file, because the thread has none of the test runner's loaders. */
const HOST = join(import.meta.dirname, '../../dist/testing/host.bundle.js')

/**
 * The test's handle on the thread that runs the nodes. It keeps the process alive only while a command is in
 * progress.
 */
export class HostThread {
  readonly info: Promise<HostInfo>
  readonly #ids: readonly string[]
  readonly #directory = mkdtempSync(join(tmpdir(), 'balsa-test-cluster-'))
  readonly #worker: Worker
  /** Rejects if the thread crashes. */
  readonly #exited: Promise<unknown>

  constructor(ids: readonly string[], settings: HostOptions['settings']) {
    const workerData: HostOptions = { ids, settings, directory: this.#directory }
    this.#ids = ids
    // For tests that never stop their cluster.
    process.once('exit', this.#removeData)
    this.#worker = new Worker(HOST, { workerData, execArgv: [] })
    this.#exited = once(this.#worker, 'exit')
    this.info = once(this.#worker, 'message').then(([info]) => {
      this.#worker.unref()
      return info as HostInfo
    })
  }

  /** Starts or kills a node. Does nothing if the node is already in that state. */
  async run(action: Command['action'], id: string): Promise<void> {
    const { port1: responses, port2: reply } = new MessageChannel()
    this.#worker.postMessage({ action, id, reply } satisfies Command, [reply])
    const response = new Promise<Failure | null>((resolve, reject) => {
      responses.once('message', resolve)
      this.#exited.catch(reject)
    })
    const failure = await response.finally(() => responses.close())
    if (failure?.isConfiguration) throw new InvalidArgumentError(failure.message)
    if (failure) throw new UnavailableError(`cannot ${action} ${id}: ${failure.message}`)
  }

  /** Stops the nodes and the thread, and removes their data. */
  async close(): Promise<void> {
    try {
      await Promise.all(this.#ids.map((id) => this.run('kill', id)))
    } finally {
      await this.#worker.terminate()
      process.off('exit', this.#removeData)
      this.#removeData()
    }
  }

  readonly #removeData = (): void => {
    try {
      rmSync(this.#directory, { recursive: true, force: true, maxRetries: 3 })
    } catch (error) {
      // Windows cannot delete open files, and any process that the test has started inherits LevelDB's.
      if (process.platform !== 'win32') throw error
    }
  }
}
