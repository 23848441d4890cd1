import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { type FaultKind, FaultsError, LocalTarget, randomSchedule } from '../../src/tools/chaos/index.ts'
import { Injector } from '../../src/tools/chaos/injector.ts'
import type { Action } from '../../src/tools/chaos/steps.ts'
import { type NodeView, Watcher } from '../../src/tools/chaos/watcher.ts'
import { grpcConnector } from '../../src/client/network/grpc-connector.ts'
import { systemClock } from '../../src/common/clock.ts'
import { until } from '../../test/support/until.ts'

const CLI = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))
const NODES = 3

/** How long to wait for the nodes to come back after the last fault. */
const RECOVERY_TIMEOUT_MS = 20_000

interface StartOptions {
  /** The `balsa` command of another build. */
  readonly cli?: string | undefined
  /** Additional settings for all nodes. */
  readonly env?: Readonly<Record<string, string>>
}

/** A local `balsa cluster start`, with the node faults of `balsa chaos`. */
export class FaultyCluster implements AsyncDisposable {
  readonly #dir: string
  readonly #process: ChildProcess
  readonly #target: LocalTarget
  readonly #watcher: Watcher
  readonly #injector: Injector

  private constructor(dir: string, process: ChildProcess, target: LocalTarget) {
    const [clock, connector] = [systemClock(), grpcConnector()]
    this.#dir = dir
    this.#process = process
    this.#target = target
    this.#watcher = new Watcher({ endpoints: target.endpoints, connector, clock })
    this.#injector = new Injector(target, this.#watcher, clock)
  }

  static async start(dir: string, options: StartOptions = {}): Promise<FaultyCluster> {
    const args = ['cluster', 'start', '--relay', '--nodes', `${NODES}`, '--dir', join(dir, 'cluster')]
    const env = {
      ...process.env,
      BALSA_ELECTION_MS: '500',
      BALSA_HEARTBEAT_MS: '50',
      BALSA_MIN_FREE_BYTES: '0',
      ...options.env,
    }
    const node = process.env.BALSA_NODE ?? process.execPath
    const child = spawn(node, [options.cli ?? CLI, ...args, '--base-port', '0'], {
      stdio: ['ignore', 'pipe', 'inherit'],
      env,
    })
    let output = ''
    child.stdout.on('data', (chunk: Buffer) => (output += chunk.toString()))
    while (!output.includes('The cluster is ready')) {
      if (child.exitCode !== null) throw new Error(`the cluster did not start:\n${output}`)
      await once(child.stdout, 'data')
    }
    return new FaultyCluster(join(dir, 'cluster'), child, await LocalTarget.open(join(dir, 'cluster')))
  }

  get endpoints(): string[] {
    return [...this.#target.endpoints.values()]
  }

  /** The number of faults so far. */
  get faults(): number {
    return this.#injector.spans().length
  }

  /** Descriptions of the active faults. */
  get activeFaults(): readonly string[] {
    return this.#injector.activeFaults
  }

  /**
   * The leader and its term. Undefined while there is no leader or a node is paused, which clients may not have
   * noticed yet.
   */
  get leadership(): string | undefined {
    const leader = this.#watcher.leader()
    const isPaused = this.#injector.activeFaults.some((label) => label.endsWith('paused'))
    return leader === undefined || isPaused ? undefined : `${leader.id} in term ${leader.term}`
  }

  /** The leader of the latest term, if a majority follows it. */
  get leader(): NodeView | undefined {
    return this.#watcher.leader()
  }

  /** The last known status of a node. */
  view(node: string): NodeView {
    return this.#watcher.view(node)
  }

  /** Starts or ends one fault. */
  inject(action: Action): Promise<void> {
    return this.#injector.run(action)
  }

  /** Deletes the data of a node that is down. */
  wipe(node: string): Promise<void> {
    return rm(join(this.#dir, node), { recursive: true })
  }

  /** Injects faults according to a seed, then restores all nodes. Rejects if one exited unexpectedly. */
  async injectFaults(
    seed: number,
    durationMs: number,
    kinds: readonly FaultKind[] = ['kill', 'pause'],
  ): Promise<void> {
    const { nodes } = this.#target
    for (const step of randomSchedule({ seed, nodes, kinds, durationMs })) {
      if ('waitMs' in step) await sleep(step.waitMs)
      else if ('do' in step)
        await this.#injector.run(step).catch((error: unknown) => {
          // For example, there is no leader.
          if (!(error instanceof FaultsError)) throw error
        })
    }
    await this.#injector.run({ do: 'resume', node: 'all' })
    await this.#waitUntilRunning('a node exited unexpectedly', this.#injector.expectedAlive)
    await this.#injector.run({ do: 'start', node: 'all' })
    await this.#waitUntilRunning('a node did not come back', nodes)
  }

  /** Waits until the nodes respond. */
  async #waitUntilRunning(problem: string, ids: readonly string[]): Promise<void> {
    const isUnreachable = (id: string): boolean => this.#watcher.view(id).role === 'unreachable'
    await until('nodes to respond', () => !ids.some(isUnreachable), {
      timeoutMs: RECOVERY_TIMEOUT_MS,
      evidence: () => `: ${problem}: ${ids.filter(isUnreachable).join(', ')}`,
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#watcher.stop()
    await this.#target[Symbol.asyncDispose]()
    this.#process.kill('SIGTERM')
    if (this.#process.exitCode === null) await once(this.#process, 'exit')
  }
}
