import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { lstat, readdir, rm } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Logger, pino } from 'pino'
import { type Clock, systemClock } from '../common/clock.ts'
import { type NodeConfig, resolveConfig } from '../config/config.ts'
import { loadEtcdProtos, type Method, methodsOf } from '../api/etcd/messages.ts'
import { Channel } from '../rpc/channel.ts'
import type { DialOptions } from '../rpc/dialed-connection.ts'
import { Hosts } from '../rpc/hosts.ts'
import { MAX_MESSAGE_BYTES } from '../wire/message-size.ts'
import { flagSwitch, QUIET_FLAGS, WARM_UP_FLAGS } from '../workarounds/v8-flags.ts'

/**
 * How often a node checks whether it is quiet, in milliseconds. The warm-up starts after the first quiet interval. By
 * then V8 has released the memory used at startup, which it does after eight seconds.
 */
export const CHECK_MS = 12_000

/** Above this many requests and entries per second, real traffic warms the node up. */
const BUSY_PER_SECOND = 500

/** Each round is a put and a get, alternating between the leader and the follower. */
const ROUNDS = 300

/** One in this many rounds also makes the other common calls. Odd, so that both nodes get them. */
const OTHER_CALLS_EVERY = 7

const CALL_TIMEOUT_MS = 5000

const DIR_PREFIX = 'balsa-warm-up-'
/** `mkdtemp` appends six characters. */
const DIR_NAME = new RegExp(`^${DIR_PREFIX}[A-Za-z0-9]{6}$`)

/** A warm-up directory older than this is considered abandoned, in milliseconds. */
const ABANDONED_MS = 3_600_000

/** The part of a running node that a warm-up needs. */
interface WarmUpNode {
  readonly clientAddress: string
  stop(): Promise<void>
}

type IsDone = (round: number) => boolean

/** Starts a node in this process. */
type StartNode = (config: NodeConfig, options: { logger: Logger; version: string }) => Promise<WarmUpNode>

export interface WarmUpDeps {
  readonly start: StartNode
  readonly logger: Logger
  readonly clock: Clock
  /** A counter that increases with each request the node serves and each entry it applies. */
  readonly work: () => number
  /** Set if the node has its process to itself. */
  readonly setV8Flag?: ((flag: string) => void) | undefined
  /** Default: the system's temporary directory. */
  readonly tempDir?: string
  readonly rounds?: number
}

/**
 * Once the node is quiet, runs its code once on a small throwaway cluster. V8 only compiles code that has run often,
 * so a quiet node would otherwise respond slowly for hours. A failed warm-up is harmless, so it is only logged.
 *
 * @returns a function that stops the warm-up
 */
export function warmUpWhenQuiet(deps: WarmUpDeps): () => Promise<void> {
  const { clock, work, setV8Flag } = deps
  const setFlags = flagSwitch(setV8Flag)
  let last = { at: clock.now(), work: work() }
  let isStopped = false
  let running: Promise<void> | undefined
  // Measured over at least a second, so that a few calls in a row do not count as load.
  const isBusy = (): boolean =>
    work() - last.work > (BUSY_PER_SECOND * Math.max(1000, clock.now() - last.at)) / 1000
  const check = (): void => {
    const isQuiet = !isBusy()
    // After load, there is memory worth releasing.
    if (!isQuiet && running !== undefined) return setFlags(QUIET_FLAGS, false)
    last = { at: clock.now(), work: work() }
    timer = clock.after(CHECK_MS, check)
    if (!isQuiet || running !== undefined) return
    setFlags([...QUIET_FLAGS, ...WARM_UP_FLAGS], true)
    running = run(deps, () => isStopped || isBusy()).then(() => setFlags(WARM_UP_FLAGS, false))
  }
  let timer = clock.after(CHECK_MS, check)
  return async () => {
    isStopped = true
    timer.cancel()
    await running
  }
}

async function run(deps: WarmUpDeps, isDone: () => boolean): Promise<void> {
  const { start, logger, tempDir = tmpdir(), rounds = ROUNDS } = deps
  const startedAt = performance.now()
  let directory: string | undefined
  // Synchronous, because it also runs if a signal ends the process during the warm-up.
  const remove = (): void => {
    if (directory !== undefined) rmSync(directory, { recursive: true, force: true })
  }
  process.once('exit', remove)
  try {
    directory = mkdtempSync(join(tempDir, DIR_PREFIX))
    await callLeaderAndFollower(start, directory, (round) => round >= rounds || isDone())
    await rm(directory, { recursive: true, force: true })
    await removeAbandoned(tempDir)
    logger.debug({ milliseconds: Math.round(performance.now() - startedAt) }, 'warmed up')
  } catch (error) {
    remove()
    logger.info({ err: error }, 'warm-up failed: occasional calls may be slightly slower')
  } finally {
    process.off('exit', remove)
  }
}

/** Removes the directories of processes that were killed during their warm-up. Others use this directory too. */
export async function removeAbandoned(tempDir: string): Promise<void> {
  const names = await readdir(tempDir).catch(() => [])
  for (const name of names.filter((each) => DIR_NAME.test(each))) {
    const dir = join(tempDir, name)
    try {
      const stats = await lstat(dir)
      if (!stats.isDirectory() || stats.mtimeMs >= Date.now() - ABANDONED_MS) continue
      if ((await readdir(dir)).every((id) => /^n[12]$/.test(id))) await rm(dir, { recursive: true })
    } catch {
      // It is already gone, or belongs to another user.
    }
  }
}

async function callLeaderAndFollower(start: StartNode, directory: string, isDone: IsDone): Promise<void> {
  const ports = await freePorts(2)
  const peers = ports.map((port, i) => `n${i + 1}=127.0.0.1:${port}`).join(',')
  // The directory is a unique cluster name: other nodes on this machine may be warming up at the same time.
  const common = {
    clusterName: directory,
    peers,
    heartbeatMs: 20,
    electionMs: CALL_TIMEOUT_MS,
    minFreeBytes: 0,
    warmUp: 'off',
  }
  const silent = { logger: pino({ level: 'silent' }), version: '' }
  const starts = await Promise.allSettled(
    ports.map((port, i) => {
      const own = { id: `n${i + 1}`, listen: '127.0.0.1:0', peerListen: `127.0.0.1:${port}` }
      const { config } = resolveConfig({ flags: { ...common, ...own, data: join(directory, own.id) } })
      return start(config, silent)
    }),
  )
  const nodes = starts.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []))
  const channels = nodes.map(({ clientAddress }) => new Channel(clientAddress, dialOptions()))
  try {
    const failed = starts.find((each) => each.status === 'rejected')
    if (failed !== undefined) throw failed.reason
    await callAll(channels, isDone)
  } finally {
    for (const channel of channels) channel.close()
    await Promise.all(nodes.map((node) => node.stop()))
  }
}

/** Sends the most common etcd client requests to the leader and the follower in turn. */
async function callAll(channels: readonly Channel[], isDone: IsDone): Promise<void> {
  const { Put, Range, Txn } = methodsOf(loadEtcdProtos(), 'etcdserverpb.KV')
  const { Watch } = methodsOf(loadEtcdProtos(), 'etcdserverpb.Watch')
  const { Lock, Unlock } = methodsOf(loadEtcdProtos(), 'v3lockpb.Lock')
  const all = { key: Buffer.from('k'), range_end: Buffer.from('l'), limit: 50 }
  const call = (channel: Channel, { path, requestSerialize }: Method, request: object): Promise<Uint8Array> =>
    new Promise((resolve, reject) => {
      channel.call(path, requestSerialize(request), CALL_TIMEOUT_MS, {
        succeeded: resolve,
        failed: ({ details }) => reject(new Error(details)),
      })
    })
  const watchAll = Watch!.requestSerialize({ create_request: all })
  for (const channel of channels) channel.stream(Watch!.path, { message() {}, closed() {} }).send(watchAll)
  for (let round = 0; !isDone(round); round++) {
    const channel = channels[round % channels.length]!
    // Some keys are new, and some are replaced.
    const key = Buffer.from(`k${round % 101}`)
    await call(channel, Put!, { key, value: key })
    await call(channel, Range!, { key })
    if (round % OTHER_CALLS_EVERY !== 0) continue
    const missing = { key, target: 'CREATE', create_revision: 0 }
    await call(channel, Txn!, { compare: [missing], failure: [{ request_put: { key, value: key } }] })
    await call(channel, Range!, all)
    const lock = await call(channel, Lock!, { name: key })
    await call(channel, Unlock!, Lock!.responseDeserialize(lock as Buffer) as object)
  }
}

function dialOptions(): DialOptions {
  const keepalive = { everyMs: CALL_TIMEOUT_MS, timeoutMs: CALL_TIMEOUT_MS, clock: systemClock() }
  return { maxMessageBytes: MAX_MESSAGE_BYTES, keepalive, hosts: new Hosts() }
}

/** Finds unused ports on the loopback address. */
async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => once(server, 'listening')))
  const ports = servers.map((server) => (server.address() as AddressInfo).port)
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  return ports
}
