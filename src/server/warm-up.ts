import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { lstat, readdir, rm } from 'node:fs/promises'
import { createServer, type AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type Logger, pino } from 'pino'
import { atMost, systemClock } from '../clock.ts'
import { type NodeConfig, resolveConfig } from '../config/config.ts'
import { loadEtcdProtos, type Method, methodsOf } from '../etcd/messages.ts'
import { Channel } from '../rpc/channel.ts'
import type { DialOptions } from '../rpc/dialed-connection.ts'
import { Hosts } from '../rpc/hosts.ts'
import { MAX_MESSAGE_BYTES } from '../wire/message-size.ts'

/** Calls of each kind. V8 has compiled most of what they use after a hundred. */
const ROUNDS = 150

/** Rounds at the same time. */
const AT_ONCE = 8

/** The start of the node waits no longer, in milliseconds. The rest goes on beside its first election and calls. */
const WAIT_MS = 500

/** No round begins after this time, and a single call may take as long, in milliseconds. */
const ENOUGH_MS = 1000

const FOLDER_PREFIX = 'balsa-warm-up-'

/** The folder of a warm-up is abandoned if it is older than this, in milliseconds. */
const ABANDONED_MS = 3_600_000

/** A node that is running, as far as a warm-up needs it. */
interface Warmed {
  readonly clientAddress: string
  stop(): Promise<void>
}

/** Starts a node in this process. */
type Start = (config: NodeConfig, options: { logger: Logger; version: string }) => Promise<Warmed>

/** The code of this process is compiled, or about to be. */
let warmth: Promise<void> | undefined

/**
 * Runs a node's own code on a small cluster that is thrown away, once in a process. V8 compiles code only when it has run often, and a
 * quiet node would answer slowly for hours until then. A warm-up that fails does no harm, so it only says why.
 */
export async function warmUp(start: Start, logger: Logger): Promise<void> {
  warmth ??= run(start, logger).then((isDone) => {
    if (!isDone) warmth = undefined
  })
  await atMost(systemClock({ keepAlive: true }), WAIT_MS, warmth)
}

async function run(start: Start, logger: Logger): Promise<boolean> {
  const began = performance.now()
  let directory: string | undefined
  // Also if a signal ends the process before it is done.
  const remove = (): void => {
    if (directory !== undefined) rmSync(directory, { recursive: true, force: true })
  }
  process.once('exit', remove)
  try {
    directory = mkdtempSync(join(tmpdir(), FOLDER_PREFIX))
    await callLeaderAndFollower(start, directory, began + ENOUGH_MS)
    remove()
    await removeAbandoned()
    logger.debug({ milliseconds: Math.round(performance.now() - began) }, 'warmed up')
    return true
  } catch (error) {
    remove()
    logger.info({ err: error }, 'the warm-up failed: the first calls may be a little slower')
    return false
  } finally {
    process.off('exit', remove)
  }
}

/** Removes the folders of processes that were killed during their warm-up. */
async function removeAbandoned(): Promise<void> {
  const names = await readdir(tmpdir()).catch(() => [])
  for (const name of names.filter((each) => each.startsWith(FOLDER_PREFIX))) {
    const folder = join(tmpdir(), name)
    try {
      if ((await lstat(folder)).mtimeMs < Date.now() - ABANDONED_MS) await rm(folder, { recursive: true })
    } catch {
      // It is gone already, or belongs to another user.
    }
  }
}

async function callLeaderAndFollower(start: Start, directory: string, until: number): Promise<void> {
  const ports = await freePorts(2)
  const peers = ports.map((port, i) => `n${i + 1}=127.0.0.1:${port}`).join(',')
  // The folder's name is its own: other nodes on this machine may be warming up at the same time.
  const common = {
    clusterName: directory,
    peers,
    heartbeatMs: 5,
    electionMs: 25,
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
    await callAll(channels, until)
  } finally {
    for (const channel of channels) channel.close()
    await Promise.all(nodes.map((node) => node.stop()))
  }
}

/** Calls the leader and the follower by turns, with what etcd's clients ask most. */
async function callAll(channels: readonly Channel[], until: number): Promise<void> {
  const { Put, Range, Txn } = methodsOf(loadEtcdProtos(), 'etcdserverpb.KV')
  const { Watch } = methodsOf(loadEtcdProtos(), 'etcdserverpb.Watch')
  const { Lock, Unlock } = methodsOf(loadEtcdProtos(), 'v3lockpb.Lock')
  const all = { key: Buffer.from('k'), range_end: Buffer.from('l'), limit: 50 }
  const call = (channel: Channel, { path, requestSerialize }: Method, request: object): Promise<Uint8Array> =>
    new Promise((resolve, reject) => {
      channel.call(path, requestSerialize(request), ENOUGH_MS, {
        answered: resolve,
        failed: ({ details }) => reject(new Error(details)),
      })
    })
  const watchAll = Watch!.requestSerialize({ create_request: all })
  for (const channel of channels) channel.stream(Watch!.path, { message() {}, closed() {} }).send(watchAll)
  let round = 0
  const caller = async (): Promise<void> => {
    while (round < ROUNDS && performance.now() < until) {
      const channel = channels[round % channels.length]!
      const key = Buffer.from(`k${round++}`)
      const create = { request_put: { key, value: key } }
      const missing = { key, target: 'CREATE', create_revision: 0 }
      await call(channel, Txn!, { compare: [missing], success: [create] })
      await call(channel, Put!, { key, value: key })
      await call(channel, Range!, { key })
      await call(channel, Range!, all)
      const lock = await call(channel, Lock!, { name: key })
      await call(channel, Unlock!, Lock!.responseDeserialize(lock as Buffer) as object)
    }
  }
  await Promise.all(Array.from({ length: AT_ONCE }, caller))
}

function dialOptions(): DialOptions {
  const keepalive = { everyMs: ENOUGH_MS, timeoutMs: ENOUGH_MS, clock: systemClock() }
  return { maxMessageBytes: MAX_MESSAGE_BYTES, keepalive, hosts: new Hosts() }
}

/** Ports of the loopback address on which nobody listens. */
async function freePorts(count: number): Promise<number[]> {
  const servers = Array.from({ length: count }, () => createServer().listen(0, '127.0.0.1'))
  await Promise.all(servers.map((server) => once(server, 'listening')))
  const ports = servers.map((server) => (server.address() as AddressInfo).port)
  await Promise.all(servers.map((server) => once(server.close(), 'close')))
  return ports
}
