import { rm } from 'node:fs/promises'
import { startEtcd } from '../../bench/etcd/etcd-cluster.ts'
import type { System } from '../../bench/etcd/system.ts'
import { allFeatures, startLiveNode, type LiveNode } from '../../test/support/live-cluster.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'

/** Fast elections; durability is not needed. */
const FLAGS = [
  ...['--heartbeat-interval', '10', '--election-timeout', '100'],
  ...['--unsafe-no-fsync', '--log-level', 'error'],
]

/** A fresh etcd, and a fresh Balsa node in this process. */
export class Servers implements AsyncDisposable {
  readonly #etcd: System
  readonly #balsa: LiveNode
  readonly #dir: string

  private constructor(etcd: System, balsa: LiveNode, dir: string) {
    this.#etcd = etcd
    this.#balsa = balsa
    this.#dir = dir
  }

  /** @param port the port for etcd, which may also use those just above it */
  static async start(port: number): Promise<Servers> {
    const dir = temporaryDirectory()
    const [etcd, balsa] = await Promise.all([startEtcd(dir, port, 1, FLAGS), startLiveNode()])
    await allFeatures([balsa])
    return new Servers(etcd, balsa, dir)
  }

  get addresses(): readonly [etcd: string, balsa: string] {
    return [this.#etcd.members()[0]!.address, this.#balsa.clientAddress]
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([this.#etcd[Symbol.asyncDispose](), this.#balsa[Symbol.asyncDispose]()])
    await rm(this.#dir, { recursive: true, force: true })
  }
}
