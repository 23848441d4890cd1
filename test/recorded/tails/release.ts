import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { resolve } from 'node:path'
import { mock } from 'node:test'
import { pathToFileURL } from 'node:url'
import { pino } from 'pino'
import { BalsaClient } from '../../../src/client/client.ts'
import { systemClock } from '../../../src/common/clock.ts'
import { resolveConfig } from '../../../src/config/config.ts'
import { encodeFeatureLevel } from '../../../src/kv/feature-level.ts'
import { KV_LIMITS, type KvLimits } from '../../../src/kv/limits.ts'
import { KvStateMachine } from '../../../src/kv/state-machine.ts'
import type { ApplyResult } from '../../../src/kv/types.ts'
import { EntryKind, type LogEntry } from '../../../src/raft/types.ts'
import { loadReplica } from '../../../src/replica/loading.ts'
import { type EmbeddedNode, startNode } from '../../../src/server/embedded.ts'
import { NodeDisk } from '../../../src/storage/node-disk.ts'
import { sealEntries } from '../../../src/wire/log/entry.ts'
import type { Settings } from '../../support/live-cluster.ts'
import { type Contents, contentsOf, ROOT } from '../installation.ts'
import { type Applied, type Tails, unpack } from './recording.ts'

const CURRENT = {
  ...{ BalsaClient, systemClock, resolveConfig, encodeFeatureLevel, KV_LIMITS, KvStateMachine },
  ...{ loadReplica, startNode, NodeDisk, sealEntries },
}

type Modules = typeof CURRENT

/** The modules of 0.7.0 that export the same. */
const MODULES = [
  ...['client/client', 'common/clock', 'config/config', 'kv/feature-level', 'kv/limits', 'kv/state-machine'],
  ...['replica/loading', 'server/embedded', 'storage/node-disk', 'wire/log/entry'],
]

/** The highest level of 0.7.0. */
export const FINAL_LEVEL = 18

const logger = pino({ level: 'silent' })

/** Imports modules from a checkout's build, and merges their exports. */
export async function importBuilt<Exports>(checkout: string, modules: readonly string[]): Promise<Exports> {
  const urls = modules.map((name) => pathToFileURL(resolve(checkout, 'dist', `${name}.js`)).href)
  const all = await Promise.all(urls.map((url) => import(url) as Promise<object>))
  return Object.assign({}, ...all) as Exports
}

/** One release's code in this process, so that the recorder and the tests take the same steps. */
export class Release {
  readonly #modules: Modules

  constructor(modules = CURRENT) {
    this.#modules = modules
  }

  static async builtIn(checkout: string): Promise<Release> {
    return new Release(await importBuilt<Modules>(checkout, MODULES))
  }

  /** Lowers the limits of the state machines that are loaded until the result is disposed of. No setting does that. */
  lowerLimits(lowered: Partial<KvLimits>): Disposable {
    const { KvStateMachine: Machine, KV_LIMITS: limits } = this.#modules
    const original = Machine.restore.bind(Machine)
    const restore: typeof original = (reader, _, ...rest) =>
      original(reader, { ...limits, ...lowered }, ...rest)
    const method = mock.method(Machine, 'restore', restore)
    return { [Symbol.dispose]: () => method.mock.restore() }
  }

  /** Resolves as soon as the ports are open or, with `join`, when the node is a member. */
  start(settings: Settings, login?: typeof ROOT): Promise<EmbeddedNode> {
    return this.#modules.startNode(this.#configOf(settings), { logger, version: '0.7.0', login })
  }

  connect(nodes: readonly EmbeddedNode[], login: { token: string } | typeof ROOT | undefined): BalsaClient {
    return new this.#modules.BalsaClient({ ...operatorOf(nodes), login })
  }

  async contentsOf(nodes: readonly EmbeddedNode[], login: typeof ROOT | undefined): Promise<Contents> {
    await using client = this.connect(nodes, login)
    return await contentsOf({ client, operator: { ...operatorOf(nodes), login } })
  }

  /**
   * Applies the old leader's entries after its checkpoint, and then one that raises the level. Running nodes cannot be
   * compared like this, because the entries that a new leader adds have random numbers and times.
   */
  async replay({ directories }: Pick<Tails, 'directories'>): Promise<Applied[]> {
    const code = this.#modules
    const data = unpack(directories['n1']!)
    // Nothing listens or dials here.
    const config = this.#configOf(memberOf('n1', data, 'n1=127.0.0.1:1,n2=127.0.0.1:2,n3=127.0.0.1:3'))
    const options = {
      disk: await code.NodeDisk.open(data),
      clock: code.systemClock({ keepAlive: true }),
      logger,
    }
    const { directory, machine, recovered } = await code.loadReplica(config, options)
    try {
      const { last } = recovered
      const { entries } = await directory.logStore.read(machine.applied.index + 1, last.index, Infinity)
      const raise = { kind: EntryKind.FeatureLevel, data: code.encodeFeatureLevel(FINAL_LEVEL) }
      const apply = (entry: LogEntry): ApplyResult => machine.applyPart(entry) ?? apply(entry)
      return [...entries, ...code.sealEntries(last, last.term + 1, [raise])].map((entry) => [
        entry.index,
        describeResult(apply(entry)),
        machine.stateHash(),
      ])
    } finally {
      await directory.close()
    }
  }

  #configOf(settings: Settings) {
    const times = { heartbeatMs: '50', electionMs: '500', stopWaitMs: '0', drainMs: '0' }
    const flags = { clusterName: 'tails', listen: '127.0.0.1:0', minFreeBytes: '0', ...times, ...settings }
    return this.#modules.resolveConfig({ flags, env: {} }).config
  }
}

/** The settings of one of `peers`. */
export function memberOf(id: string, data: string, peers: string): Settings {
  const own = peers.split(',').find((each) => each.startsWith(`${id}=`))!
  return { id, data, peers, peerListen: own.slice(id.length + 1) }
}

export function loginOf({ oldToken }: Pick<Tails, 'oldToken'>): typeof ROOT | undefined {
  return oldToken === undefined ? undefined : ROOT
}

/** Makes S3 unavailable to this process. One recording has an archive, whose content does not matter here. */
export async function serveUnavailableBucket(): Promise<void> {
  const server = createServer((_, response) => response.writeHead(503, { connection: 'close' }).end())
  await once(server.listen(0, '127.0.0.1').unref(), 'listening')
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  Object.assign(process.env, {
    AWS_ENDPOINT_URL: url,
    AWS_ACCESS_KEY_ID: 'test',
    AWS_SECRET_ACCESS_KEY: 'test',
  })
}

function operatorOf(nodes: readonly EmbeddedNode[]) {
  return { endpoints: nodes.map(({ clientAddress }) => clientAddress), timeoutMs: 20_000 }
}

/** Omits the message of a refusal, which a release may reword. */
function describeResult(result: ApplyResult): string {
  if ('code' in result) return `refused: ${result.reason ?? result.code}`
  return `${result.succeeded ? 'succeeded' : 'failed'} at revision ${result.revision}`
}
