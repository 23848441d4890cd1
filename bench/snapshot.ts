import { spawn, type ChildProcess } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { BalsaClient } from '../src/index.ts'
import { closedLoop } from './load.ts'

const CLI = fileURLToPath(new URL('../dist/cli/main.js', import.meta.url))

export interface SnapshotOptions {
  readonly keys: number
  readonly valueBytes: number
  readonly seconds: number
}

/** The cost of catching up a node that was down while the log was trimmed. */
export interface SnapshotResult {
  readonly keys: number
  readonly megabytes: number
  /** From when the follower starts receiving the snapshot until it is installed, on an idle cluster. */
  readonly idleSeconds: number
  readonly idleKeysPerSecond: number
  /** The same under a load of puts, 64 in flight. */
  readonly seconds: number
  readonly keysPerSecond: number
  /** Peak memory in MB: the leader's before and after sending, and the receiver's. */
  readonly leaderBeforeMb: number
  readonly leaderAfterMb: number
  readonly receiverMb: number
  /**
   * The p99 latency of puts at 64 in flight, in ms: without log trimming, with it, and while the snapshot is sent.
   */
  readonly p99WithoutCuts: number
  readonly p99WithCuts: number
  readonly p99WhileSending: number
  readonly putsWithoutCuts: number
  readonly putsWithCuts: number
  readonly putsWhileSending: number
}

const TRIM_FLAGS = ['--log-keep-bytes', '1MiB', '--checkpoint-interval-ms', '1000']
const NO_TRIM_FLAGS = ['--log-keep-bytes', '1024GiB', '--checkpoint-interval-ms', '1000']

/**
 * Starts three nodes and measures load with and without log trimming, then catches up a stopped node from a snapshot.
 */
export async function measureSnapshot(
  options: SnapshotOptions,
  log: (text: string) => void,
): Promise<SnapshotResult> {
  const directory = await mkdtemp(join(tmpdir(), 'balsa-snapshot-'))
  const base = 31_000 + (process.pid % 1000) * 10
  const nodes = [0, 1, 2].map((i) => new SnapshotNode(directory, base, i))
  const load = async (endpoints: readonly string[], measureMs: number) => {
    await using client = new BalsaClient({ endpoints, timeoutMs: 60_000 })
    const run = () =>
      client.put(`key-${Math.floor(Math.random() * options.keys)}`, randomBytes(options.valueBytes))
    return await closedLoop({ op: 'put', inFlight: 64, warmUpMs: 2000, measureMs, run })
  }
  const all = nodes.map(({ endpoint }) => endpoint)
  try {
    for (const node of nodes) node.start(NO_TRIM_FLAGS)
    await fill(all, options, 0, 1)
    const withoutTrim = await load(all, options.seconds * 1000)
    log(`without log trimming: ${withoutTrim.opsPerSecond} puts/s, p99 ${withoutTrim.p99} ms`)
    for (const node of nodes) await node.stop('SIGTERM')
    for (const node of nodes) node.start(TRIM_FLAGS)
    const withTrim = await load(all, options.seconds * 1000)
    log(`with log trimming: ${withTrim.opsPerSecond} puts/s, p99 ${withTrim.p99} ms`)
    const follower = nodes.find((node) => !node.isLeader)!
    const others = nodes.filter((node) => node !== follower)
    const endpoints = others.map(({ endpoint }) => endpoint)
    /**
     * Stops the follower, writes more than the log retains, restarts it, and returns the snapshot's duration in
     * seconds.
     */
    const catchUp = async (onReceiving: () => void): Promise<number> => {
      await follower.stop('SIGTERM')
      await fill(endpoints, options, 0, options.keys)
      await new Promise((resolve) => setTimeout(resolve, 3000))
      follower.start(TRIM_FLAGS)
      await follower.waitForLog('receiving a snapshot')
      const startedAt = performance.now()
      onReceiving()
      await follower.waitForLog('replaced the state with a snapshot')
      return (performance.now() - startedAt) / 1000
    }
    const idleSeconds = await catchUp(() => {})
    log(`${options.keys} keys, idle cluster: ${idleSeconds.toFixed(1)} s`)
    const leader = others.find((node) => node.isLeader)!
    const leaderBeforeMb = await leader.peakMb()
    let sending: ReturnType<typeof load> | undefined
    const seconds = await catchUp(() => {
      sending = load(endpoints, 3000)
    })
    const whileSending = await sending!
    const sent = /"bytes":(\d+)[^\n]*sent the snapshot/.exec(leader.log)
    if (sent === null) throw new Error('the leader did not log the size of the snapshot')
    return {
      keys: options.keys,
      megabytes: Math.round(Number(sent[1]) / 1e6),
      idleSeconds: Math.round(idleSeconds * 100) / 100,
      idleKeysPerSecond: Math.round(options.keys / idleSeconds),
      seconds: Math.round(seconds * 100) / 100,
      keysPerSecond: Math.round(options.keys / seconds),
      leaderBeforeMb,
      leaderAfterMb: await leader.peakMb(),
      receiverMb: await follower.peakMb(),
      p99WithoutCuts: withoutTrim.p99,
      p99WithCuts: withTrim.p99,
      p99WhileSending: whileSending.p99,
      putsWithoutCuts: withoutTrim.opsPerSecond,
      putsWithCuts: withTrim.opsPerSecond,
      putsWhileSending: whileSending.opsPerSecond,
    }
  } finally {
    for (const node of nodes) await node.stop('SIGKILL')
    await rm(directory, { recursive: true, force: true })
  }
}

class SnapshotNode {
  readonly endpoint: string
  log = ''
  readonly #args: readonly string[]
  #child: ChildProcess | undefined

  constructor(directory: string, base: number, number: number) {
    const peers = [0, 1, 2].map((i) => `n${i + 1}=127.0.0.1:${base + 5 + i}`).join(',')
    const id = `n${number + 1}`
    this.endpoint = `127.0.0.1:${base + number}`
    const listen = ['--listen', this.endpoint, '--peer-listen', `127.0.0.1:${base + 5 + number}`]
    this.#args = ['serve', '--id', id, '--data', join(directory, id), '--peers', peers, ...listen]
  }

  /** Whether the last role that it logged is leader. */
  get isLeader(): boolean {
    return this.log.lastIndexOf('"this node is the leader"') > this.log.lastIndexOf('"following ')
  }

  start(extraArgs: readonly string[]): void {
    this.log = ''
    const child = spawn(process.env.BALSA_NODE ?? process.execPath, [CLI, ...this.#args, ...extraArgs], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    child.stdout.on('data', (chunk: Buffer) => (this.log += chunk.toString()))
    this.#child = child
  }

  async waitForLog(text: string): Promise<void> {
    while (!this.log.includes(text)) await new Promise((resolve) => setTimeout(resolve, 5))
  }

  /** Returns the process's peak memory in MB, or 0 if unavailable. */
  async peakMb(): Promise<number> {
    const status = await readFile(`/proc/${this.#child!.pid}/status`, 'utf8').catch(() => '')
    return Math.round(Number(/VmHWM:\s+(\d+)/.exec(status)?.[1] ?? 0) / 1000)
  }

  async stop(signal: NodeJS.Signals): Promise<void> {
    const child = this.#child
    if (child === undefined || child.exitCode !== null || child.signalCode !== null) return
    const exited = new Promise((resolve) => child.once('exit', resolve))
    child.kill(signal)
    await exited
  }
}

/** Puts keys in batches. */
async function fill(
  endpoints: readonly string[],
  options: SnapshotOptions,
  from: number,
  count: number,
): Promise<void> {
  await using client = new BalsaClient({ endpoints, timeoutMs: 60_000 })
  let next = from
  const worker = async (): Promise<void> => {
    while (next < from + count) {
      const first = next
      next = Math.min(next + 200, from + count)
      const pairs = Array.from({ length: next - first }, (_, i): [string, Uint8Array] => [
        `key-${first + i}`,
        randomBytes(options.valueBytes),
      ])
      await client.putMany(pairs)
    }
  }
  await Promise.all(Array.from({ length: 8 }, worker))
}
