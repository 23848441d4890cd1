import { spawn, type ChildProcess } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { BalsaClient } from '../src/index.ts'

const CLI = fileURLToPath(new URL('../dist/cli/main.js', import.meta.url))

/** The number of concurrent puts while the store is filled. */
const IN_FLIGHT = 1024

export interface StartupOptions {
  readonly keys: number
  readonly valueBytes: number
}

/** Startup times in seconds, measured from process start. */
export interface StartupResult {
  /** How the node was stopped: cleanly, or with kill -9 during writes. */
  readonly after: string
  /** Until the node is up: its data has been read and verified, and the log replayed. */
  readonly up: number
  /** Until the first linearizable read completes, including the election timeout and the election. */
  readonly serves: number
}

/** Fills a single node and measures how long it takes to restart after a clean stop and after kill -9. */
export async function measureStartup(
  options: StartupOptions,
  log: (text: string) => void,
): Promise<StartupResult[]> {
  const directory = await mkdtemp(join(tmpdir(), 'balsa-start-up-'))
  const node = new BenchNode(join(directory, 'n1'), await freePort())
  try {
    await node.start()
    await fill(node, options, log)
    await node.stop('SIGTERM')
    log(`data directory: ${await directorySizeMb(node.dataDir)} MB`)
    const results = [{ after: 'a clean stop', ...(await node.start()) }]
    await node.stop('SIGTERM')
    results.push({ after: 'a clean stop', ...(await node.start()) })
    // Write for a few seconds, so that there is something to replay.
    await fill(node, { ...options, keys: Math.min(options.keys, 100_000) }, log)
    await node.stop('SIGKILL')
    results.push({ after: 'kill -9', ...(await node.start()) })
    await node.stop('SIGKILL')
    results.push({ after: 'kill -9, twice', ...(await node.start()) })
    return results
  } finally {
    await node.stop('SIGKILL')
    await rm(directory, { recursive: true, force: true })
  }
}

class BenchNode {
  readonly dataDir: string
  readonly endpoint: string
  #child: ChildProcess | undefined

  constructor(dataDir: string, port: number) {
    this.dataDir = dataDir
    this.endpoint = `127.0.0.1:${port}`
  }

  async start(): Promise<{ up: number; serves: number }> {
    const startedAt = performance.now()
    const elapsed = (): number => Math.round(performance.now() - startedAt) / 1000
    const args = ['serve', '--data', this.dataDir, '--listen', this.endpoint, '--peer-listen', '127.0.0.1:0']
    const child = spawn(process.env.BALSA_NODE ?? process.execPath, [CLI, ...args], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    this.#child = child
    const up = await new Promise<number>((resolve, reject) => {
      let output = ''
      child.stdout.on('data', (chunk: Buffer) => {
        output += chunk.toString()
        if (output.includes('"the node is up"')) resolve(elapsed())
      })
      child.once('exit', (code) => reject(new Error(`the node exited with code ${code}:\n${output}`)))
    })
    await using client = new BalsaClient({ endpoints: [this.endpoint], timeoutMs: 60_000 })
    await client.get('key-0')
    return { up, serves: elapsed() }
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    const child = this.#child
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return
    const exited = new Promise((resolve) => child.once('exit', resolve))
    child.kill(signal)
    await exited
  }
}

async function fill(node: BenchNode, options: StartupOptions, log: (text: string) => void): Promise<void> {
  await using client = new BalsaClient({ endpoints: [node.endpoint], timeoutMs: 60_000 })
  const startedAt = performance.now()
  let next = 0
  const worker = async (): Promise<void> => {
    while (next < options.keys) {
      const key = `key-${next++}`
      if (next % 100_000 === 0) log(`${next} of ${options.keys} keys`)
      await client.put(key, randomBytes(options.valueBytes))
    }
  }
  await Promise.all(Array.from({ length: IN_FLIGHT }, worker))
  log(`${options.keys} puts in ${((performance.now() - startedAt) / 1000).toFixed(1)} s`)
}

async function directorySizeMb(directory: string): Promise<number> {
  let bytes = 0
  for (const name of await readdir(directory, { recursive: true })) {
    bytes += (await stat(join(directory, name))).size
  }
  return Math.round(bytes / 1e6)
}

function freePort(): Promise<number> {
  return new Promise((resolve) => {
    const server = createServer()
    server.listen(0, '127.0.0.1', () => {
      const { port } = server.address() as AddressInfo
      server.close(() => resolve(port))
    })
  })
}
