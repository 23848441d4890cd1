import { spawn } from 'node:child_process'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { Connector } from '../../../client/network/runtime.ts'
import { grpcConnector } from '../../../client/network/grpc-connector.ts'
import { type Clock, systemClock } from '../../../common/clock.ts'
import { FaultsError } from '../faults-error.ts'
import { type LinkFaults, NO_LINK_FAULTS } from '../relay/link-faults.ts'
import type { ChaosTarget, FaultKind, Slowness } from '../target.ts'
import { pollUntilOk } from '../waiting.ts'
import { callLoopback } from './loopback-server.ts'
import { isProcessAlive, pidFromStatus, restartArguments } from './processes.ts'
import { reasonOf } from '../../../common/system-errors.ts'

/** How long to wait for a process to exit or a node to start. */
const PROCESS_TIMEOUT_MS = 20_000
const POLL_MS = 5
const STATUS_TIMEOUT_MS = 2000

/**
 * Targets the processes started by `balsa cluster start`. With `--relay`, links can be cut and slowed down, and the
 * cluster restarts dead nodes as its own children. Without a relay, this class restarts nodes with their
 * `restartCommand`, and they keep running after the cluster exits. Disks cannot be filled.
 */
export class LocalTarget implements ChaosTarget {
  readonly nodes: readonly string[]
  readonly endpoints: ReadonlyMap<string, string>
  readonly supports: ReadonlySet<FaultKind>
  readonly #dir: string
  readonly #control: string | undefined
  readonly #clock: Clock
  /** Each node's PID, taken from its status or recorded when it was started here. */
  readonly #pids = new Map<string, number>()
  readonly #status: Connector['status']
  readonly #paused = new Set<string>()
  /** The relay's current faults, and the update in flight. */
  #faults = NO_LINK_FAULTS
  #pendingUpdate: Promise<unknown> = Promise.resolve()

  private constructor(dir: string, status: Connector['status'], clock: Clock) {
    this.#status = status
    this.#dir = resolve(dir)
    this.#clock = clock
    const { nodes, control } = readLocalCluster(this.#dir)
    const sorted = [...nodes].sort((a, b) => (a.id < b.id ? -1 : 1))
    this.#control = control
    this.nodes = Object.freeze(sorted.map(({ id }) => id))
    this.endpoints = new Map(sorted.map(({ id, clientAddress }) => [id, clientAddress]))
    const links: FaultKind[] = control === undefined ? [] : ['cut', 'slow']
    // Windows has no signal that suspends a process.
    const pause: FaultKind[] = process.platform === 'win32' ? [] : ['pause']
    this.supports = new Set<FaultKind>(['kill', 'stop', ...pause, ...links])
  }

  /**
   * Opens the cluster running in a directory.
   * @param status fetches a node's status
   * @throws FaultsError if no node is running, or if a process listed in `cluster.json` does not respond as that node
   */
  static async open(
    dir: string,
    status: Connector['status'] = (...args) => grpcConnector().status(...args),
    clock: Clock = systemClock({ keepAlive: true }),
  ): Promise<LocalTarget> {
    const target = new LocalTarget(dir, status, clock)
    const running = await Promise.all(target.nodes.map((id) => target.#isRunning(id)))
    if (!running.includes(true)) {
      throw new FaultsError(
        `no node of the cluster in ${dir} is running: start it with \`balsa cluster start --relay\``,
      )
    }
    if (target.#control !== undefined) await target.#put('/faults', NO_LINK_FAULTS)
    return target
  }

  /** True if the node is running. `cluster.json` may be stale, in which case its PIDs may belong to other programs. */
  async #isRunning(id: string): Promise<boolean> {
    const { pid } = this.#node(id)
    if ((await this.#queryPid(id)) !== undefined) return true
    if (pid === null || !isProcessAlive(pid)) return false
    throw new FaultsError(
      `process ${pid} does not respond as ${id}, so it will not be signaled: ` +
        `if the cluster in ${this.#dir} has exited, start it again; if the node is paused or hung, kill it first`,
    )
  }

  /** Queries a node for its PID. Undefined if there is no response, or if a different node responds. */
  async #queryPid(id: string): Promise<number | undefined> {
    const node = this.#node(id)
    const status = await this.#status(node.clientAddress, STATUS_TIMEOUT_MS).catch(() => undefined)
    if (status === undefined) return undefined
    const matchesFile = status.id === id && status.pid === node.pid
    const pid = matchesFile ? status.pid : pidFromStatus(node, status)
    if (pid !== undefined) this.#pids.set(id, pid)
    return pid
  }

  async kill(id: string): Promise<void> {
    await this.#terminate(id, 'SIGKILL')
  }

  async stop(id: string): Promise<void> {
    await this.resume(id)
    await this.#terminate(id, 'SIGTERM')
  }

  async start(id: string): Promise<void> {
    if ((await this.#livePid(id)) !== undefined) return
    if (this.#control === undefined) {
      await this.#spawnNode(this.#node(id))
    } else {
      await this.#put(`/nodes/${id}/start`, {})
      // The cluster has just written the new PID to `cluster.json`.
      const { pid } = this.#node(id)
      if (pid !== null) this.#pids.set(id, pid)
    }
    await this.#waitFor(`${id} to start`, async () => (await this.#livePid(id)) !== undefined)
  }

  async pause(id: string): Promise<void> {
    const pid = await this.#livePid(id)
    await this.#ignoreIfExited(() => {
      if (pid === undefined) return
      process.kill(pid, 'SIGSTOP')
      this.#paused.add(id)
    })
  }

  async resume(id: string): Promise<void> {
    const pid = await this.#livePid(id)
    await this.#ignoreIfExited(() => {
      if (pid !== undefined && this.#paused.delete(id)) process.kill(pid, 'SIGCONT')
    })
  }

  async cut(from: string, to: string): Promise<void> {
    await this.#updateFaults(({ cuts, ...rest }) => {
      const others = cuts.filter(([sender, receiver]) => sender !== from || receiver !== to)
      return { ...rest, cuts: [...others, [from, to]] }
    })
  }

  async slow(id: string, slowness: Slowness): Promise<void> {
    await this.#updateFaults((faults) => ({ ...faults, slow: { ...faults.slow, [id]: slowness } }))
  }

  fillDisk(): Promise<void> {
    return Promise.reject(new FaultsError('cannot fill the disk of a local node'))
  }

  async log(id: string): Promise<string> {
    const file = logFile(this.#node(id))
    try {
      return await readFile(file, 'utf8')
    } catch (error) {
      throw new FaultsError(`cannot read the log of ${id}: ${reasonOf(error)}`)
    }
  }

  async heal(): Promise<void> {
    if (this.#control !== undefined) await this.#updateFaults(() => NO_LINK_FAULTS)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    // If the cluster has exited, there are no links to heal.
    await this.heal().catch(() => {})
  }

  #node(id: string): LocalNode {
    const node = readLocalCluster(this.#dir).nodes.find((each) => each.id === id)
    if (node === undefined)
      throw new FaultsError(`there is no node ${id}: the nodes are ${this.nodes.join(', ')}`)
    return node
  }

  /** The node's PID, if it is alive. If the known process has exited, checks whether the node was restarted. */
  async #livePid(id: string): Promise<number | undefined> {
    const known = this.#pids.get(id)
    return known !== undefined && isProcessAlive(known) ? known : this.#queryPid(id)
  }

  async #terminate(id: string, signal: 'SIGKILL' | 'SIGTERM'): Promise<void> {
    const pid = await this.#livePid(id)
    if (pid === undefined) return
    await this.#ignoreIfExited(() => void process.kill(pid, signal))
    this.#paused.delete(id)
    await this.#waitFor(`${id} to exit`, () => !isProcessAlive(pid))
  }

  async #spawnNode(node: LocalNode): Promise<void> {
    const { id, restartCommand } = node
    const log = openSync(logFile(node), 'a')
    try {
      const [program, ...args] = restartArguments(restartCommand)
      const child = spawn(program!, args, {
        detached: true,
        stdio: ['ignore', log, log],
      })
      await new Promise<void>((resolve, reject) => {
        child.once('spawn', resolve)
        child.once('error', reject)
      })
      child.unref()
      this.#pids.set(id, child.pid!)
    } finally {
      closeSync(log)
    }
  }

  /** Serializes updates. Each request replaces all of the relay's faults, so it must build on the previous one. */
  #updateFaults(next: (faults: LinkFaults) => LinkFaults): Promise<void> {
    if (this.#control === undefined) {
      return Promise.reject(
        new FaultsError('link faults require a relay: start the cluster with `balsa cluster start --relay`'),
      )
    }
    const changed = this.#pendingUpdate.then(async () => {
      const faults = next(this.#faults)
      await this.#put('/faults', faults)
      this.#faults = faults
    })
    this.#pendingUpdate = changed.catch(() => {})
    return changed
  }

  async #put(path: string, body: unknown): Promise<void> {
    const url = `http://${this.#control}${path}`
    const response = await callLoopback('PUT', url, { body }).catch((error: Error) => {
      throw new FaultsError(
        `cannot reach the relay at ${this.#control} (${error.message}): is the cluster still running?`,
      )
    })
    if (response.status !== 200)
      throw new FaultsError(`the relay rejected ${path}: ${JSON.stringify(response.body)}`)
  }

  async #waitFor(description: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    const poll = async () => ((await condition()) ? undefined : description)
    const missing = await pollUntilOk(this.#clock, PROCESS_TIMEOUT_MS, poll, POLL_MS)
    if (missing !== undefined) throw new FaultsError(`timed out waiting for ${missing}`)
  }

  /** Runs a function that sends a signal, ignoring the error if the process has already exited. */
  async #ignoreIfExited(run: () => void): Promise<void> {
    try {
      run()
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
    }
  }
}

/** The path of the log file that `balsa cluster start` creates for a node. */
function logFile({ id, dataDir }: LocalNode): string {
  return join(dirname(dataDir), `${id}.log`)
}

/** A node in `cluster.json`. */
interface LocalNode {
  readonly id: string
  /** Null if the node could not be started. */
  readonly pid: number | null
  readonly clientAddress: string
  readonly dataDir: string
  readonly restartCommand: string
}

/** The contents of `cluster.json`, which `balsa cluster start` writes to its directory. */
interface LocalClusterFile {
  /** The `host:port` of the relay's control API. Undefined if the cluster was started without `--relay`. */
  readonly control: string | undefined
  readonly nodes: readonly LocalNode[]
}

/**
 * Reads `DIR/cluster.json`, whose format is public.
 * @throws FaultsError if the file is missing or invalid
 */
function readLocalCluster(dir: string): LocalClusterFile {
  const path = join(dir, 'cluster.json')
  let content: unknown
  try {
    content = JSON.parse(readFileSync(path, 'utf8'))
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') {
      throw new FaultsError(
        `there is no cluster in ${dir} (${path} is missing): start one with \`balsa cluster start --relay\`, ` +
          'or specify its directory with --dir',
      )
    }
    throw new FaultsError(`cannot read ${path}: ${reasonOf(error)}`)
  }
  const { nodes, control } = (content ?? {}) as { nodes?: unknown; control?: unknown }
  if (!Array.isArray(nodes) || nodes.length === 0 || !nodes.every(isNode)) {
    throw new FaultsError(`${path} was not written by \`balsa cluster start\``)
  }
  return { nodes, control: typeof control === 'string' ? control : undefined }
}

function isNode(value: unknown): value is LocalNode {
  const node = value as Partial<Record<keyof LocalNode, unknown>> | null
  const strings = [node?.id, node?.clientAddress, node?.dataDir, node?.restartCommand]
  return (
    strings.every((text) => typeof text === 'string') && (node!.pid === null || typeof node!.pid === 'number')
  )
}
