import { existsSync, mkdirSync, renameSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ClusterStatus } from '../../client/admin/status.ts'
import type { NodeAction } from '../../server/node.ts'
import { isProcessAlive, pidFromStatus } from '../../tools/chaos/local/processes.ts'
import { listenForFaults } from '../../tools/chaos/relay/control.ts'
import type { Relay } from '../../tools/chaos/relay/relay.ts'
import type { CliClient } from '../context.ts'
import { ExitCode, UsageError } from '../failure.ts'
import { quote, splitWords } from '../input/shell-words.ts'
import type { StopSignal } from '../signals.ts'
import { fileEntry, writeClusterFile, type Founder } from './cluster-file.ts'
import { addressesOf, type NodeLayout, type NodeAddresses } from './layout.ts'
import { startupProgress } from './log-tail.ts'
import { startManager, MANAGER_VARIABLE } from './manager.ts'
import { PEER_PORT_OFFSET, portsOfNodes, portsInUse } from './ports.ts'
import { terminateProcess, Supervisor, type NodeDeath } from './supervisor.ts'

/** Nodes that have not stopped after this time are killed. */
const GRACE_MS = 8000
/** Intervals for polling the cluster for its leader: START_POLL_MS until it is ready, then POLL_MS. */
const START_POLL_MS = 100
const POLL_MS = 500
/** If there is no leader after this time, the user is pointed to the logs. */
const NO_LEADER_WARNING_MS = 20_000
/** Timeout for the status request made before stopping the cluster or restarting a node. */
const STATUS_TIMEOUT_MS = 1000

interface LocalClusterOptions {
  readonly layout: readonly NodeLayout[]
  readonly founders: readonly Founder[]
  /** Plans a node that joins the others. */
  readonly planNode: (addresses: NodeAddresses, others: readonly NodeAddresses[]) => Promise<NodeLayout>
  readonly dir: string
  readonly clusterName: string | undefined
  readonly self: readonly [string, ...string[]]
  readonly env: Readonly<Record<string, string | undefined>>
  readonly printLine: (...lines: string[]) => void
  /** Example commands to run in another terminal. */
  readonly usage: readonly string[]
  readonly consoleUrl: string
  readonly connect: () => Promise<CliClient>
  /** The relay through which the nodes are connected, if there is one. */
  readonly relay?: Relay | undefined
}

/** Runs a cluster of processes on this machine and reports what happens to it. */
export class LocalCluster {
  readonly #options: LocalClusterOptions
  /** The nodes currently in the cluster. */
  #layout: readonly NodeLayout[]
  readonly #supervisor: Supervisor
  /** The last known process id of each node, dead or alive. */
  readonly #pids = new Map<string, number>()
  /** Nodes that died and have not come back. */
  readonly #dead = new Map<string, NodeDeath>()
  /**
   * Nodes that were restarted manually after they died. They are not child processes, so no event reports their exit.
   */
  readonly #manuallyStarted = new Set<string>()
  /** The last startup progress shown for each node. */
  readonly #progress = new Map<string, string>()
  readonly #shutdown = new AbortController()
  #client: CliClient | undefined
  /** The addresses at which this process accepts commands. Written to the cluster file. */
  #commandAddresses: { readonly control?: string | undefined; readonly manager?: string } = {}
  /** Serializes adding, removing, stopping and starting nodes. */
  #changeQueue: Promise<unknown> = Promise.resolve()
  #leader: string | undefined
  #ready = false
  #failureCode: number | undefined

  constructor(options: LocalClusterOptions) {
    this.#options = Object.freeze({ ...options })
    const { layout: nodes, self, env } = options
    this.#layout = nodes
    this.#supervisor = new Supervisor({
      nodes,
      self,
      env,
      graceMs: GRACE_MS,
      onDeath: (death) => this.#onDeath(death),
    })
  }

  /**
   * Starts the nodes, monitors them until the stop signal, and then stops them.
   * @returns 0, or the exit code of a failed node if a majority never came up
   */
  async run(stop: StopSignal): Promise<number> {
    const { printLine, connect, relay } = this.#options
    await using manager = await startManager(this)
    await using control = relay && (await listenForFaults(relay, (id) => this.restart(id)))
    this.#commandAddresses = { control: control?.address, manager: manager.url }
    this.#supervisor.start({ [MANAGER_VARIABLE]: manager.url })
    for (const { id } of this.#layout) {
      const pid = this.#supervisor.pid(id)
      if (pid !== undefined) this.#pids.set(id, pid)
    }
    this.#writeFile()
    for (const { id, clientAddress } of this.#layout) {
      printLine(`  ${id}  ${clientAddress}  pid ${this.#pids.get(id) ?? '-'}`)
    }
    const client = (this.#client = await connect())
    const monitoring = this.#monitor()
    void stop.received.then(() => this.#shutdown.abort())
    await monitoring
    await this.#changeQueue
    stop.onRepeat(() => this.#supervisor.killAll())
    printLine('Stopping …')
    await Promise.all([this.#supervisor.stop(), this.#checkManualNodes(STATUS_TIMEOUT_MS)])
    await client.close()
    for (const id of this.#manuallyStarted) {
      const pid = this.#pids.get(id)
      printLine(`${id} was started manually and is still running (pid ${pid}). To stop it: kill ${pid}`)
    }
    printLine('Stopped.')
    return this.#failureCode ?? ExitCode.Ok
  }

  /**
   * Restarts a dead node as a child of this process, on behalf of fault injection or the console. Does nothing if the
   * node was already restarted manually.
   */
  async restart(id: string): Promise<void> {
    await this.#checkManualNodes(STATUS_TIMEOUT_MS)
    if (this.#manuallyStarted.has(id)) return
    const node = this.#layout.find((each) => each.id === id)
    if (node !== undefined) this.#supervisor.run(node)
    const pid = this.#supervisor.pid(id)
    if (pid === undefined || pid === this.#pids.get(id)) return
    this.#dead.delete(id)
    this.#pids.set(id, pid)
    this.#writeFile()
    this.#options.printLine(`Restarted ${id} on request (pid ${pid}).`)
  }

  /** Starts or stops a node on behalf of the console. Does nothing if the node is already in that state. */
  control(id: string, action: NodeAction): Promise<void> {
    return this.#enqueue(async () => {
      const node = this.#layout.find((each) => each.id === id)
      if (node === undefined) throw new UsageError(`there is no node ${id} in this local cluster`)
      if (action === 'start') return this.restart(id)
      if (this.#supervisor.pid(id) === undefined) await this.#checkManualNodes(STATUS_TIMEOUT_MS)
      if (this.#dead.has(id)) return
      if (this.#dead.size === this.#layout.length - 1)
        throw new UsageError(`${id} is the last node that can serve the console: start another one first`)
      const signal = action === 'crash' ? 'SIGKILL' : 'SIGTERM'
      if (this.#manuallyStarted.delete(id)) await terminateProcess(this.#pids.get(id)!, GRACE_MS, signal)
      else await this.#supervisor.stopNode(id, signal)
      const how = `was ${action === 'crash' ? 'killed' : 'stopped'} from the console`
      this.#onDeath({ node, how, exitCode: null, reason: undefined })
    })
  }

  /**
   * Starts a new node, which joins the cluster.
   * @param login see `ManagedCluster`
   */
  add(login: Readonly<Record<string, string>>): Promise<NodeLayout> {
    return this.#enqueue(async () => {
      const { relay, dir, planNode, printLine } = this.#options
      if (relay !== undefined)
        throw new UsageError('cannot add nodes to a cluster with a relay: restart it without --relay')
      const node = await planNode(await findFreeAddresses(dir, this.#layout), this.#layout)
      this.#layout = [...this.#layout, node]
      this.#supervisor.run(node, login)
      const pid = this.#supervisor.pid(node.id)
      if (pid !== undefined) this.#pids.set(node.id, pid)
      this.#writeFile()
      printLine(
        `Started ${node.id} (${node.clientAddress}, pid ${pid ?? '-'}), which is joining the cluster.`,
      )
      return node
    })
  }

  /**
   * Stops a node that is no longer a member, and moves its data and log aside.
   * @returns the directory that they were moved to
   */
  remove(id: string): Promise<string> {
    return this.#enqueue(async () => {
      const { dir, printLine } = this.#options
      const node = this.#layout.find((each) => each.id === id)
      if (node === undefined) throw new UsageError(`there is no node ${id}`)
      await this.#checkManualNodes(STATUS_TIMEOUT_MS)
      await this.#supervisor.stopNode(id)
      if (this.#manuallyStarted.has(id)) await terminateProcess(this.#pids.get(id)!, GRACE_MS)
      this.#layout = this.#layout.filter((each) => each !== node)
      for (const known of [this.#dead, this.#manuallyStarted, this.#pids]) known.delete(id)
      if (this.#leader === id) this.#leader = undefined
      // Update the file first: a node without data must not be started as a member.
      this.#writeFile()
      const kept = moveAside(dir, node)
      printLine(`${id} was removed from the cluster and stopped. Its data is kept in ${kept}`)
      return kept
    })
  }

  #enqueue<T>(change: () => Promise<T>): Promise<T> {
    const done = this.#changeQueue.then(() => {
      if (this.#shutdown.signal.aborted) throw new UsageError('the cluster is stopping')
      return change()
    })
    this.#changeQueue = done.catch(() => undefined)
    return done
  }

  /** Polls the cluster's status while the leader is unknown or any node is not a child of this process. */
  async #monitor(): Promise<void> {
    const { signal } = this.#shutdown
    const started = performance.now()
    let warned = false
    while (!signal.aborted) {
      this.#detectManualExits()
      if (this.#leader === undefined || this.#dead.size > 0 || this.#manuallyStarted.size > 0) {
        const status = await this.#fetchStatus(2000)
        if (signal.aborted) return
        if (status) this.#onStatus(status)
      }
      if (!this.#ready) this.#reportProgress()
      if (!this.#ready && !warned && performance.now() - started > NO_LEADER_WARNING_MS) {
        warned = true
        this.#options.printLine(`There is no leader yet. Check the logs: ${this.#options.dir}/*.log`)
      }
      await sleep(this.#ready ? POLL_MS : START_POLL_MS, undefined, { signal }).catch(() => {})
    }
  }

  #fetchStatus(timeoutMs: number): Promise<ClusterStatus | undefined> {
    return this.#client?.status({ timeoutMs }).catch(() => undefined) ?? Promise.resolve(undefined)
  }

  /** Updates which manually started nodes are running. */
  async #checkManualNodes(timeoutMs: number): Promise<void> {
    if (this.#dead.size === 0 && this.#manuallyStarted.size === 0) return
    this.#detectManualExits()
    const status = await this.#fetchStatus(timeoutMs)
    if (status) this.#detectManualStarts(status)
  }

  /** Detects manually started nodes that have exited. Only child processes emit an exit event. */
  #detectManualExits(): void {
    for (const node of this.#layout) {
      if (!this.#manuallyStarted.has(node.id) || isProcessAlive(this.#pids.get(node.id)!)) continue
      this.#manuallyStarted.delete(node.id)
      this.#onDeath({ node, how: 'exited (it was started manually)', exitCode: null, reason: undefined }, '')
    }
  }

  /** Detects dead nodes that were restarted manually. Their process ids come from their own status responses. */
  #detectManualStarts({ nodes }: ClusterStatus): void {
    for (const node of this.#layout) {
      if (this.#supervisor.pid(node.id) !== undefined) continue
      const pid = nodes
        .map((nodeStatus) => pidFromStatus(node, nodeStatus))
        .find((found) => found !== undefined)
      // The response may predate the node's death. Only a new process id means that the node is back.
      if (pid === undefined || pid === this.#pids.get(node.id)) continue
      this.#dead.delete(node.id)
      this.#manuallyStarted.add(node.id)
      this.#pids.set(node.id, pid)
      this.#writeFile()
      this.#options.printLine(`${node.id} is back (pid ${pid}, started manually).`)
    }
  }

  /** Shows each node's startup progress, which a node logs if it has a lot of data to read. */
  #reportProgress(): void {
    for (const { id, logFile } of this.#layout) {
      const pid = this.#supervisor.pid(id)
      const text = pid === undefined ? undefined : startupProgress(logFile, pid)
      if (text === undefined || text === this.#progress.get(id)) continue
      this.#progress.set(id, text)
      this.#options.printLine(`  ${id} is starting: ${text}`)
    }
  }

  get #hasMajority(): boolean {
    return 2 * this.#dead.size < this.#layout.length
  }

  #onStatus(status: ClusterStatus): void {
    const { printLine, usage, consoleUrl } = this.#options
    const { leader, term } = status
    this.#detectManualStarts(status)
    // A leader that has lost its majority takes an election timeout to notice.
    if (!leader || !this.#hasMajority || this.#dead.has(leader) || leader === this.#leader) return
    this.#leader = leader
    if (this.#ready) {
      printLine(`${leader} is now the leader (term ${term}).`)
      return
    }
    this.#ready = true
    printLine(`The cluster is ready: ${leader} is the leader (term ${term}).`)
    printLine('', 'In a browser:', `  ${consoleUrl}`)
    printLine('', 'In another terminal:', ...usage, '', 'Press Ctrl-C to stop all nodes.')
  }

  /** @param log a sentence that names the node's log file, or empty if the file is unknown */
  #onDeath(death: NodeDeath, log = `Log: ${death.node.logFile}. `): void {
    const { node, how, reason, exitCode } = death
    const { printLine } = this.#options
    const layout = this.#layout
    this.#dead.set(node.id, death)
    if (this.#leader === node.id) this.#leader = undefined
    const aliveCount = layout.length - this.#dead.size
    const majority = Math.floor(layout.length / 2) + 1
    const lines = [`${node.id} (pid ${this.#pids.get(node.id) ?? '-'}) ${how}.`]
    if (reason) lines.push(...reason.split('\n').map((line) => `  ${line}`))
    if (!this.#hasMajority) this.#leader = undefined
    if (!this.#ready && !this.#hasMajority) {
      lines.push(`Could not start a majority of the nodes. Log: ${node.logFile}`)
      this.#failureCode = exitCode || ExitCode.NotFound
      this.#shutdown.abort()
    } else {
      lines.push(
        this.#hasMajority
          ? `The cluster continues with ${aliveCount} of ${layout.length} nodes.`
          : `Only ${aliveCount} of ${layout.length} nodes are running: reads and writes will fail until ${majority} are up.`,
        `${log}To restart it, run this in another terminal:`,
        `  ${splitWords(node.restartCommand).map(quote).join(' ')}`,
      )
    }
    printLine(...lines)
  }

  #writeFile(): void {
    const { dir, clusterName, founders } = this.#options
    const nodes = this.#layout.map((node) => fileEntry(node, this.#pids.get(node.id) ?? null))
    const isChanged = founders.map(({ id }) => id).join() !== nodes.map(({ id }) => id).join()
    writeClusterFile(dir, {
      clusterName,
      ...this.#commandAddresses,
      founders: isChanged ? founders : undefined,
      nodes,
    })
  }
}

/** The subdirectory for the data of removed nodes. No node is ever started from there. */
const REMOVED_DIR = 'removed'

/** Picks the next free id, and free ports above those of the other nodes. */
async function findFreeAddresses(dir: string, others: readonly NodeAddresses[]): Promise<NodeAddresses> {
  let number = 1 + Math.max(...others.map(({ id }) => Number(id.slice(1)) || 0))
  while (existsSync(join(dir, `n${number}`))) number++
  const used = new Set(portsOfNodes(others))
  const highest = Math.max(...others.map((other) => portsOfNodes([other])[0]!))
  for (let port = highest + 1; port < 65_536 - PEER_PORT_OFFSET; port++) {
    const addresses = addressesOf(number, port)
    const ports = portsOfNodes([addresses])
    if (!ports.some((each) => used.has(each)) && (await portsInUse(ports)).length === 0) return addresses
  }
  throw new UsageError('no free ports for another node')
}

/** Moves the data and log of a removed node aside. Returns the directory that they were moved to. */
function moveAside(dir: string, { id, dataDir, logFile }: NodeLayout): string {
  let kept = join(dir, REMOVED_DIR, id)
  for (let suffix = 2; existsSync(kept); suffix++) kept = join(dir, REMOVED_DIR, `${id}-${suffix}`)
  mkdirSync(kept, { recursive: true })
  if (existsSync(dataDir)) renameSync(dataDir, join(kept, 'data'))
  if (existsSync(logFile)) renameSync(logFile, join(kept, 'log'))
  return kept
}
