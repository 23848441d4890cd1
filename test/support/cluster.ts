import assert from 'node:assert/strict'
import { spawn, type ChildProcess } from 'node:child_process'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { BalsaClient, type NodeStatus, type TlsOptions } from '../../src/index.ts'
import { NEWEST_LEVEL } from '../../src/kv/feature-level.ts'
import { reservePorts } from './ports.ts'
import { temporaryDirectory } from './temporary-directory.ts'
import { until } from './until.ts'

export const CLI = fileURLToPath(new URL('../../dist/cli/main.js', import.meta.url))

export interface ClusterOptions {
  readonly nodes?: number
  readonly heartbeatMs?: number
  readonly electionMs?: number
  /** Additional `serve` flags and their values, for all nodes. */
  readonly flags?: Flags
  /** For all connections to the nodes. Default: no TLS. */
  readonly tls?: TlsOptions
}

/** Flags of `serve` with their values, such as `{ '--election-ms': '500' }`. */
export type Flags = Readonly<Record<string, string>>

/** The environment of a node's process. */
export interface ProcessOptions {
  /** A wrapper program and its arguments, such as a tracer, that runs the node. */
  readonly under?: readonly string[]
  readonly env?: Readonly<Record<string, string>>
  /** The script of the `balsa` command, to run another release. */
  readonly cli?: string
}

/** How a node's process exited. */
export interface ExitStatus {
  readonly code: number | null
  readonly signal: NodeJS.Signals | null
}

/** A node in a real process. It keeps its directory and ports across restarts, unless it is moved. */
export class TestNode {
  readonly id: string
  readonly dataDir: string
  clientAddress: string
  peerAddress: string
  readonly #flags: Flags
  #process: ChildProcess | undefined
  #ended: Promise<ExitStatus> | undefined
  #log = ''

  constructor(id: string, dataDir: string, clientAddress: string, peerAddress: string, flags: Flags) {
    this.id = id
    this.dataDir = dataDir
    this.clientAddress = clientAddress
    this.peerAddress = peerAddress
    this.#flags = flags
  }

  /**
   * Moves the node to new ports, which it announces when it starts. The other nodes' flags are unchanged.
   * @param onlyForClients keeps the peer port unchanged
   */
  async move({ onlyForClients = false } = {}): Promise<void> {
    const [client, peer] = await reservePorts(2)
    this.clientAddress = `127.0.0.1:${client!}`
    if (!onlyForClients) this.peerAddress = `127.0.0.1:${peer!}`
  }

  /** Everything that the node has logged, across restarts. */
  get log(): string {
    return this.#log
  }

  get running(): boolean {
    return this.#process !== undefined
  }

  /**
   * Starts the node's process, which always exits with the test process. `flags` take precedence over the node's own.
   */
  start(flags: Flags = {}, { under = [], env = {}, cli = CLI }: ProcessOptions = {}): void {
    assert.equal(this.#process, undefined, `${this.id} runs already`)
    const own = {
      '--id': this.id,
      '--data': this.dataDir,
      '--listen': this.clientAddress,
      '--peer-listen': this.peerAddress,
      '--peer-advertise': this.peerAddress,
    }
    const args = Object.entries({ ...own, ...this.#flags, ...flags }).flat()
    const node = process.env.BALSA_NODE ?? process.execPath
    const [program, ...rest] = [...under, node, cli, 'serve', '--with-parent', ...args]
    const child = spawn(program!, rest, {
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
      env: { ...process.env, ...env },
    })
    const read = (chunk: Buffer): void => {
      this.#log += chunk.toString()
    }
    child.stdout!.on('data', read)
    child.stderr!.on('data', read)
    this.#process = child
    this.#ended = new Promise((resolve) => {
      child.once('close', (code, signal) => {
        this.#process = undefined
        resolve({ code, signal })
      })
    })
  }

  /** Sends a signal to its process: SIGSTOP, SIGCONT, … */
  signal(name: NodeJS.Signals): void {
    assert.ok(this.#process, `${this.id} does not run`)
    this.#process.kill(name)
  }

  /** Sends SIGKILL and waits for the process to exit. */
  async kill(): Promise<void> {
    this.signal('SIGKILL')
    await this.#ended
  }

  /** Stops the node gracefully. */
  async stop(): Promise<ExitStatus> {
    this.signal('SIGTERM')
    return this.#ended!
  }

  /** Resolves when the process exits. */
  get ended(): Promise<ExitStatus> {
    assert.ok(this.#ended, `${this.id} was never started`)
    return this.#ended
  }
}

/** A cluster of real processes: real gRPC, real LevelDB, real signals. Kills only what it started. */
export class TestCluster implements AsyncDisposable {
  readonly electionMs: number
  #nodes: readonly TestNode[]
  readonly #directory: string
  /** The flags of nodes that join. */
  readonly #flags: Flags
  readonly #clients: BalsaClient[] = []
  readonly #tls: TlsOptions | undefined

  private constructor(
    directory: string,
    nodes: readonly TestNode[],
    electionMs: number,
    flags: Flags,
    tls: TlsOptions | undefined,
  ) {
    this.#tls = tls
    this.#directory = directory
    this.#nodes = nodes
    this.#flags = flags
    this.electionMs = electionMs
  }

  /** A cluster whose nodes are not started yet. */
  static async create(options: ClusterOptions = {}): Promise<TestCluster> {
    const { nodes: count = 3, heartbeatMs = 50, electionMs = 500, flags = {} } = options
    const directory = temporaryDirectory()
    const ports = await reservePorts(count * 2)
    const ids = Array.from({ length: count }, (_, i) => `n${i + 1}`)
    const peers = ids.map((id, i) => `${id}=127.0.0.1:${ports[count + i]!}`).join(',')
    const times = { '--heartbeat-ms': `${heartbeatMs}`, '--election-ms': `${electionMs}` }
    const common = { '--peers': peers, '--cluster-name': 'test', ...times, ...flags }
    const nodes = ids.map((id, i) => {
      const [clientAddress, peerAddress] = [`127.0.0.1:${ports[i]!}`, `127.0.0.1:${ports[count + i]!}`]
      return new TestNode(id, join(directory, id), clientAddress, peerAddress, common)
    })
    return new TestCluster(directory, nodes, electionMs, { ...times, ...flags }, options.tls)
  }

  /**
   * Starts a cluster and waits until all nodes follow a leader and have applied the newest feature level.
   */
  static async start(options: ClusterOptions = {}): Promise<TestCluster> {
    const cluster = await TestCluster.create(options)
    try {
      for (const node of cluster.nodes) node.start()
      await cluster.leader()
      await cluster.until('all features', async () =>
        (await cluster.statuses()).every(({ featureLevel }) => featureLevel === NEWEST_LEVEL),
      )
      await cluster.converged()
      return cluster
    } catch (error) {
      // The caller cannot dispose of it, and its nodes would keep the test process alive.
      await cluster[Symbol.asyncDispose]()
      throw error
    }
  }

  /** All nodes, including those that joined later. */
  get nodes(): readonly TestNode[] {
    return this.#nodes
  }

  /** Starts a new node that joins the cluster through `host`. */
  async join(id: string, host: TestNode, flags: Flags = {}): Promise<TestNode> {
    const [client, peer] = await reservePorts(2)
    const own = { ...this.#flags, '--join': host.clientAddress, ...flags }
    const node = new TestNode(
      id,
      join(this.#directory, id),
      `127.0.0.1:${client!}`,
      `127.0.0.1:${peer!}`,
      own,
    )
    this.#nodes = [...this.#nodes, node]
    node.start()
    return node
  }

  /** Kills and forgets a node that is no longer a member. */
  async leave(node: TestNode): Promise<void> {
    this.#nodes = this.#nodes.filter((other) => other !== node)
    if (node.running) await node.kill()
  }

  node(id: string): TestNode {
    const node = this.nodes.find((each) => each.id === id)
    assert.ok(node, `there is no node ${id}`)
    return node
  }

  /** All nodes but one. */
  othersThan(id: string): readonly TestNode[] {
    return this.nodes.filter((node) => node.id !== id)
  }

  /** Creates a client that is closed with the cluster. By default it knows all nodes. */
  client(options: { nodes?: readonly TestNode[]; timeoutMs?: number } = {}): BalsaClient {
    const endpoints = (options.nodes ?? this.nodes).map(({ clientAddress }) => clientAddress)
    const client = new BalsaClient({ endpoints, timeoutMs: options.timeoutMs ?? 10_000, tls: this.#tls })
    this.#clients.push(client)
    return client
  }

  /** Each node's own status. Unreachable nodes are omitted. */
  async statuses(): Promise<NodeStatus[]> {
    const client = new BalsaClient({
      endpoints: this.nodes.map(({ clientAddress }) => clientAddress),
      tls: this.#tls,
    })
    const { nodes } = await client.status()
    await client.close()
    return nodes.filter(({ reachable }) => reachable)
  }

  /**
   * Waits for a leader that a majority follows, in a term above `afterTerm`. Returns the newest if an old leader has
   * not stepped down yet.
   */
  async leader(afterTerm = 0): Promise<TestNode> {
    return this.until('a leader', async () => {
      const statuses = await this.statuses()
      const term = Math.max(...statuses.map((status) => status.term ?? 0))
      const current = statuses.filter((status) => status.term === term && term > afterTerm)
      const leader = current.find(({ role }) => role === 'leader')
      const enough = current.length > this.nodes.length / 2
      return leader !== undefined && enough ? this.node(leader.id) : undefined
    })
  }

  /** Waits until a restarted node responds. Killing another node before that would cost the majority. */
  async restarted(node: TestNode): Promise<void> {
    await this.until(`${node.id} to start`, async () =>
      (await this.statuses()).some(({ id }) => id === node.id),
    )
  }

  /** The highest term that any node knows. */
  async term(): Promise<number> {
    return Math.max(...(await this.statuses()).map((status) => status.term ?? 0))
  }

  /** Waits until all running nodes have applied the entire log. Resolves to their common state hash. */
  async converged(): Promise<string | null> {
    return this.until('all nodes to agree', async () => {
      const running = this.nodes.filter((node) => node.running).length
      const statuses = await this.statuses()
      const [first] = statuses
      if (statuses.length < running || first === undefined) return undefined
      const same = statuses.every(
        (status) =>
          status.lastApplied === first.lastIndex &&
          status.lastIndex === first.lastIndex &&
          status.lastApplied === first.lastApplied,
      )
      if (!same) return undefined
      const hashes = new Set(statuses.map(({ stateHash }) => stateHash))
      assert.equal(hashes.size, 1, `equal logs, but different states: ${JSON.stringify(statuses)}`)
      return first.stateHash
    })
  }

  /** Polls until there is a result. On timeout, fails with the nodes' logs. */
  until<T>(what: string, poll: () => Promise<T | undefined | false> | T | undefined | false): Promise<T> {
    return until(what, poll, {
      evidence: () => this.nodes.map(({ id, log }) => `\n--- ${id}\n${log.slice(-4000)}`).join(''),
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()))
    for (const node of this.nodes) {
      if (!node.running) continue
      node.signal('SIGKILL')
      await node.ended
    }
    await rm(this.#directory, { recursive: true, force: true })
  }
}
