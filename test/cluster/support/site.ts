import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { pino } from 'pino'
import { resolveConfig } from '../../../src/config/config.ts'
import { type EmbeddedNode, startNode } from '../../../src/server/index.ts'
import { balsa, balsaOk } from '../../cli/support/balsa.ts'
import type { Settings } from '../../support/live-cluster.ts'
import { reservePorts } from '../../support/ports.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'

const MACHINES = 5

/** Machines n1 to n5 with fixed addresses, whose nodes run in this process. */
export class Site implements AsyncDisposable {
  readonly root = temporaryDirectory()
  /** The log messages of all nodes, as `id: message`. */
  readonly log: string[] = []
  readonly #ports: readonly number[]
  readonly #nodes = new Map<string, EmbeddedNode>()

  private constructor(ports: readonly number[]) {
    this.#ports = ports
  }

  static async create(): Promise<Site> {
    return new Site(await reservePorts(2 * MACHINES))
  }

  clientAddress(id: string): string {
    return `127.0.0.1:${this.#ports[Number(id.slice(1)) - 1]}`
  }

  peerAddress(id: string): string {
    return `127.0.0.1:${this.#ports[MACHINES + Number(id.slice(1)) - 1]}`
  }

  peers(...ids: string[]): string {
    return ids.map((id) => `${id}=${this.peerAddress(id)}`).join(',')
  }

  data(id: string): string {
    return join(this.root, id)
  }

  async start(id: string, settings: Settings = {}): Promise<EmbeddedNode> {
    const place = {
      id,
      data: this.data(id),
      listen: this.clientAddress(id),
      peerListen: this.peerAddress(id),
    }
    const quick = { heartbeatMs: 30, electionMs: 300, minFreeBytes: 0, stopWaitMs: 0 }
    const { config } = resolveConfig({ flags: { ...place, ...quick, ...settings }, env: {} })
    const write = (line: string) => void this.log.push(`${id}: ${(JSON.parse(line) as { msg: string }).msg}`)
    const node = await startNode(config, { logger: pino({}, { write }), version: '1' })
    this.#nodes.set(id, node)
    return node
  }

  /** Adds nodes to the cluster of `member`, one at a time. */
  async add(member: string, ...ids: string[]): Promise<void> {
    for (const id of ids) await this.start(id, { join: this.clientAddress(member) })
  }

  async kill(...ids: string[]): Promise<void> {
    await Promise.all(ids.map(async (id) => this.#nodes.get(id)?.kill()))
    for (const id of ids) this.#nodes.delete(id)
  }

  async wipe(...ids: string[]): Promise<void> {
    await this.kill(...ids)
    for (const id of ids) rmSync(this.data(id), { recursive: true, force: true })
  }

  /** Runs a command with the address of one node. */
  at(id: string, ...args: string[]): ReturnType<typeof balsa> {
    return balsa(...args, '--endpoints', this.clientAddress(id))
  }

  /** Like `at`, for a command that must succeed. */
  must(id: string, ...args: string[]): Promise<void> {
    return balsaOk(...args, '--endpoints', this.clientAddress(id))
  }

  async ready(...ids: string[]): Promise<void> {
    for (const id of ids) {
      const isReady = async () => (await fetch(`http://${this.clientAddress(id)}/readyz`)).ok
      await until(`${id} to be ready`, isReady, { evidence: () => `\n${this.log.slice(-30).join('\n')}` })
    }
  }

  /** Reads a key at this node, without the library's redirection. */
  async stored(id: string, key: string): Promise<string | undefined> {
    const response = await fetch(`http://${this.clientAddress(id)}/v3/kv/range`, {
      method: 'POST',
      body: JSON.stringify({ key: btoa(key) }),
    })
    const { kvs } = (await response.json()) as { kvs?: { value: string }[] }
    return kvs && atob(kvs[0]!.value)
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill(...this.#nodes.keys())
  }
}
