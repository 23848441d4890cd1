// The worker thread that runs a test cluster's nodes, isolated from fake timers, mocked modules and test runner
// sandboxes.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type MessagePort, parentPort, workerData } from 'node:worker_threads'
import { destination, pino } from 'pino'
import { resolveConfig } from '../config/config.ts'
import { ConfigurationError } from '../common/errors.ts'
import { type RunningNode, startNode } from '../server/node.ts'
import { StablePort } from './stable-port.ts'

/** The thread's `workerData`. */
export interface HostOptions {
  readonly ids: readonly string[]
  readonly directory: string
  readonly settings: Readonly<Record<string, string | number | boolean>>
}

/** The thread's first message, sent before any node is running. */
export interface HostInfo {
  readonly endpoints: string[]
}

export interface Command {
  readonly action: 'start' | 'kill'
  readonly id: string
  /** Receives a `Failure`, or null on success. */
  readonly reply: MessagePort
}

export interface Failure {
  readonly message: string
  readonly isConfiguration: boolean
}

/** Fast elections, and no free space reserve, since other tests may fill the disk. */
const DEFAULTS = { heartbeatMs: 30, electionMs: 300, minFreeBytes: 0, logLevel: 'silent' }

interface Member {
  readonly clients: StablePort
  readonly peers: StablePort
  node?: RunningNode | undefined
  /** Serializes this member's commands. */
  idle: Promise<void>
}

async function serve(parent: MessagePort, { ids, directory, settings }: HostOptions): Promise<void> {
  const manifest = readFileSync(new URL('../../package.json', import.meta.url), 'utf8')
  const { version } = JSON.parse(manifest) as { version: string }
  const members = new Map<string, Member>()
  for (const id of ids)
    members.set(id, {
      clients: await StablePort.open(),
      peers: await StablePort.open(),
      idle: Promise.resolve(),
    })

  async function start(id: string, member: Member): Promise<void> {
    if (member.node !== undefined) return
    const managed = {
      id,
      data: join(directory, id),
      listen: '127.0.0.1:0',
      peerListen: '127.0.0.1:0',
      advertise: member.clients.address,
      peerAdvertise: member.peers.address,
      peers: Array.from(members, ([each, { peers }]) => `${each}=${peers.address}`).join(','),
    }
    const reserved = Object.keys(settings).find((key) => key in managed || key === 'join' || /tls/i.test(key))
    if (reserved !== undefined)
      throw new ConfigurationError(
        `a test cluster manages its own members, directories and addresses, and has no TLS: remove the setting ${reserved}`,
      )
    const { config } = resolveConfig({ flags: { ...DEFAULTS, ...settings, ...managed }, env: {} })
    const logger = pino({ level: config.logLevel, base: { node: id } }, destination({ dest: 2, sync: true }))
    member.node = await startNode(config, { logger, version })
    member.clients.target = member.node.clientAddress
    member.peers.target = member.node.peerAddress
  }

  parent.on('message', ({ action, id, reply }: Command) => {
    const member = members.get(id)!
    member.idle = member.idle
      .then(() => (action === 'start' ? start(id, member) : kill(member)))
      .then(() => null, failureOf)
      .then((failure) => reply.postMessage(failure))
  })
  const endpoints = Array.from(members.values(), ({ clients }) => clients.address)
  parent.postMessage({ endpoints } satisfies HostInfo)
}

async function kill(member: Member): Promise<void> {
  const { node } = member
  member.node = member.clients.target = member.peers.target = undefined
  await node?.kill()
}

function failureOf(error: Error): Failure {
  return { message: error.message, isConfiguration: error instanceof ConfigurationError }
}

await serve(parentPort!, workerData as HostOptions)
