import { execFile } from 'node:child_process'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { BalsaClient, type ClusterStatus, type TlsOptions } from '../../../src/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

const execute = promisify(execFile)

const ROOT = fileURLToPath(new URL('../../..', import.meta.url))

/** How long to wait for something that is certain to happen, such as an election, in milliseconds. */
const TIMEOUT_MS = 60_000

/** Selects the cluster. Default: the plain three-node cluster. */
export interface ComposeClusterOptions {
  /** Compose files, relative to the project root. */
  readonly files?: readonly string[]
  readonly count?: number
  /** Where the first node's client port is published; the others follow. */
  readonly basePort?: number
  /** Whether the nodes use TLS, meaning that `docker/compose.tls.yaml` is among the files. */
  readonly hasTls?: boolean
  /** Variables for the Compose files. */
  readonly env?: Readonly<Record<string, string>>
}

/** A cluster of real containers, from the project's unmodified Compose files. */
export class ComposeCluster {
  readonly ids: readonly string[]
  readonly endpoints: readonly string[]
  /** The compose files, as absolute paths. */
  readonly files: readonly string[]
  /** A client's certificates, if the nodes use TLS. */
  tls: TlsOptions | undefined
  readonly #clients: BalsaClient[] = []
  readonly #env: NodeJS.ProcessEnv

  private constructor({
    files = ['docker-compose.yaml'],
    count = 3,
    basePort = 7001,
    env,
  }: ComposeClusterOptions) {
    this.#env = { ...process.env, ...env }
    this.files = files.map((file) => join(ROOT, file))
    this.ids = Array.from({ length: count }, (_, i) => `n${i + 1}`)
    this.endpoints = this.ids.map((_, i) => `127.0.0.1:${basePort + i}`)
  }

  /** Builds the image if it is out of date, and returns when every node is healthy, which implies a leader. */
  static async up(options: ComposeClusterOptions = {}): Promise<ComposeCluster> {
    const cluster = new ComposeCluster(options)
    await cluster.#remove()
    try {
      await cluster.compose('up', '--detach', '--build', '--wait')
    } catch (error) {
      // The caller has no cluster to remove, and the containers would slow down later tests.
      await cluster.#remove()
      throw error
    }
    if (options.hasTls) cluster.tls = await cluster.#certificates()
    return cluster
  }

  /** Removes the cluster and its volumes. */
  async down(): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()))
    await this.#remove()
  }

  /** Copies the files of the client `root` out of the container that created them. */
  async #certificates(): Promise<TlsOptions> {
    const dir = temporaryDirectory()
    await this.compose('cp', 'certs:/certs/.', dir)
    const read = (name: string) => readFile(join(dir, name))
    return {
      ca: await read('ca.crt'),
      cert: await read('client-root.crt'),
      key: await read('client-root.key'),
    }
  }

  /** Also removes the nodes that start only when they are named. */
  async #remove(): Promise<void> {
    await this.compose('--profile', '*', 'down', '--volumes', '--timeout', '1')
  }

  /** Runs `docker compose` on this project. Resolves to its standard output, or rejects with its error output. */
  async compose(...args: string[]): Promise<string> {
    const options = { cwd: ROOT, env: this.#env, maxBuffer: 64 * 1024 * 1024 }
    const { stdout } = await execute(
      'docker',
      ['compose', ...this.files.flatMap((file) => ['--file', file]), ...args],
      options,
    )
    return stdout
  }

  /** Runs `balsa` inside a container. */
  balsa(id: string, ...args: string[]): Promise<string> {
    return this.compose('exec', '-T', id, 'balsa', ...args)
  }

  client(timeoutMs = 10_000): BalsaClient {
    const client = new BalsaClient({ endpoints: [...this.endpoints], timeoutMs, tls: this.tls })
    this.#clients.push(client)
    return client
  }

  /** Kills the containers' processes with kill -9. */
  async kill(...ids: string[]): Promise<void> {
    await this.compose('kill', ...ids)
  }

  /** Starts containers that were killed, and returns when they are healthy. */
  async start(...ids: string[]): Promise<void> {
    await this.compose('up', '--detach', '--wait', ...ids)
  }

  async status(): Promise<ClusterStatus> {
    const client = new BalsaClient({ endpoints: [...this.endpoints], tls: this.tls })
    try {
      return await client.status({ timeoutMs: 2000 })
    } finally {
      await client.close()
    }
  }

  /** The current leader. Waits for one that is not among `others`. */
  async leader(...others: string[]): Promise<string> {
    const { leader } = await this.until(
      ({ leader }) => leader !== null && !others.includes(leader),
      'there is a leader',
    )
    return leader!
  }

  /** Resolves to the first status that satisfies `holds`. */
  until(holds: (status: ClusterStatus) => boolean, what: string): Promise<ClusterStatus> {
    let status: ClusterStatus
    const ask = async () => holds((status = await this.status())) && status
    return until(what, ask, { timeoutMs: TIMEOUT_MS, evidence: () => `; ${JSON.stringify(status)}` })
  }

  /** Resolves when all nodes have the same state at the same last entry. */
  async converged(): Promise<void> {
    await this.until(({ nodes }) => {
      const states = nodes.map(({ reachable, lastApplied, stateHash }) =>
        reachable ? `${lastApplied} ${stateHash}` : '',
      )
      return states.length === this.ids.length && states[0] !== '' && new Set(states).size === 1
    }, 'all nodes have the same state')
  }

  /** Runs `docker`. Resolves to its standard output, or rejects with its error output. */
  async docker(...args: string[]): Promise<string> {
    return (await execute('docker', args)).stdout
  }

  /** Resolves to a container's log once a line matches. */
  async logged(container: string, pattern: RegExp): Promise<string> {
    let said = ''
    const ask = async () => pattern.test((said = await this.docker('logs', container))) && said
    return until(`${container} to log ${pattern}`, ask, {
      timeoutMs: TIMEOUT_MS,
      evidence: () => `: ${said}`,
    })
  }
}
