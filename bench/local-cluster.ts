import { spawn, type ChildProcess } from 'node:child_process'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { ClusterCertificates } from '../src/cli/cluster/certificates.ts'
import { freeBasePort } from './ports.ts'

/** The program that runs a node. */
export const CLI = fileURLToPath(new URL('../dist/cli/main.js', import.meta.url))

/** The default first port to try. */
const BASE_PORT = 21_001
/** The offset from a node's client port to its peer port. */
export const PEER_PORT_OFFSET = 1000

/** A node as listed in cluster.json. */
export interface LocalNode {
  readonly id: string
  readonly pid: number
  readonly clientAddress: string
  readonly dataDir: string
  /** A shell command line. */
  readonly restartCommand: string
}

/** A client's certificates as PEM strings, so that they can be sent to another process. */
export interface ClientCertificates {
  readonly ca: string
  readonly cert: string
  readonly key: string
}

/** A cluster of real processes on this machine. Disposing of it removes its temporary directory. */
export interface LocalCluster extends AsyncDisposable {
  readonly endpoints: readonly string[]
  readonly nodes: readonly LocalNode[]
  /** The client's certificates, or undefined without TLS. */
  readonly tls?: ClientCertificates | undefined
}

/** Which build of Balsa to run, and how. */
export interface Build {
  /** The path of the CLI. Defaults to this checkout's. */
  readonly cli?: string
  /** Extra environment variables for the nodes, such as BALSA_WRITE_MODE. */
  readonly env?: Readonly<Record<string, string>>
  /** Flags for Node.js, which `cluster start` passes on to the nodes. */
  readonly nodeFlags?: readonly string[]
}

export interface LocalClusterOptions extends Build {
  /** The directory of a new or existing cluster. Defaults to a temporary one, which is removed afterward. */
  readonly dir?: string | undefined
  /** The lowest client port to try. */
  readonly basePort?: number | undefined
  /** Enables TLS on both ports of each node, with certificates for nodes and clients. */
  readonly tls?: boolean
}

/**
 * Starts `nodes` nodes on free ports with the built `balsa cluster start`, using the Node.js binary in BALSA_NODE.
 */
export async function startLocalCluster(
  nodes: number,
  options: LocalClusterOptions = {},
): Promise<LocalCluster> {
  const parent = await mkdtemp(join(tmpdir(), 'balsa-bench-'))
  const dir = options.dir ?? join(parent, 'cluster')
  const basePort = await freeBasePort(options.basePort ?? BASE_PORT, nodes, PEER_PORT_OFFSET)
  const args = ['cluster', 'start', '--nodes', `${nodes}`, '--dir', dir, '--base-port', `${basePort}`]
  if (options.tls) args.push('--tls')
  const { cli = CLI, nodeFlags = [] } = options
  const env = { ...process.env, ...options.env }
  const child = spawn(env.BALSA_NODE ?? process.execPath, [...nodeFlags, cli, ...args], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env,
  })
  try {
    await waitUntilReady(child)
  } catch (error) {
    await rm(parent, { recursive: true, force: true })
    throw error
  }
  const file = JSON.parse(await readFile(join(dir, 'cluster.json'), 'utf8')) as { nodes: LocalNode[] }
  return {
    endpoints: file.nodes.map(({ clientAddress }) => clientAddress),
    nodes: file.nodes,
    tls: options.tls ? readCertificates(dir) : undefined,
    async [Symbol.asyncDispose]() {
      await stopProcess(child, 'SIGTERM')
      await rm(parent, { recursive: true, force: true })
    },
  }
}

function readCertificates(dir: string): ClientCertificates {
  const { ca, cert, key } = ClusterCertificates.of(dir)!.client
  return { ca: String(ca), cert: String(cert), key: String(key) }
}

/** Sends a signal to a process unless it has already exited, and waits for it to exit. */
export async function stopProcess(child: ChildProcess, signal: NodeJS.Signals): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) return
  const exited = new Promise((resolve) => child.once('exit', resolve))
  child.kill(signal)
  await exited
}

/** Resolves when the process prints "ready". Rejects with its output if it exits first. */
function waitUntilReady(child: ChildProcess): Promise<void> {
  let output = ''
  return new Promise((resolve, reject) => {
    const read = (chunk: Buffer): void => {
      output += chunk.toString()
      if (/\bready\b/.test(output)) resolve()
    }
    child.stdout!.on('data', read)
    child.stderr!.on('data', read)
    child.once('error', reject)
    child.once('exit', (code) => reject(new Error(`the cluster exited with code ${code}:\n${output}`)))
  })
}
