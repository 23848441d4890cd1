import { Archiver } from '../../../src/backup/archive/writer/archiver.ts'
import { ArchiveManager } from '../../../src/backup/archive/writer/archive-manager.ts'
import { journalPage, type JournalStore } from '../../../src/backup/archive/writer/journal-file.ts'
import { tryTarget } from '../../../src/backup/archive/writer/target.ts'
import type { BaseAuthor } from '../../../src/backup/archive/writer/base.ts'
import { Standby } from '../../../src/standby/standby.ts'
import { Level } from '../../../src/kv/feature-level.ts'
import { ROOT } from '../../../src/kv/access-control.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import type { Replica } from '../../../src/replica/replica.ts'
import { Rng } from '../engine/rng.ts'
import type { Process } from '../engine/process.ts'
import { SILENT, SimulatedNode } from '../node.ts'
import { SIMULATED_CIPHER } from './cipher.ts'
import type { Cluster } from './cluster.ts'
import { openSource } from './source.ts'
import { NO_COMPRESSION } from './target.ts'

/** The components of a running node that operator commands use. */
export interface Services {
  readonly process: Process
  readonly replica: Replica
  readonly author: BaseAuthor
  readonly archiving: ArchiveManager
  readonly standby: Standby
}

/** A node with archive and standby support, wired as in `src/server/node.ts`. */
export class RecoveryNode extends SimulatedNode {
  readonly #cluster: Cluster
  readonly #rng: Rng
  /** The pages of the archive's journal, which are never synced. */
  readonly #pages: Uint8Array[] = []
  #services: Services | undefined

  constructor(cluster: Cluster, id: NodeId) {
    // Password hashing runs on other threads, so every caller is treated as root.
    super(cluster, id, { clusterName: cluster.name, oldLevel: Level.EtcdRules, user: ROOT })
    this.#cluster = cluster
    this.#rng = Rng.of(cluster.plan.seed, `services ${id}`)
  }

  /** Undefined while the node is down. */
  get services(): Services | undefined {
    return this.up ? this.#services : undefined
  }

  override start(): void {
    if (this.#cluster.isRunning) super.start()
  }

  override crash(power: boolean): boolean {
    if (power) this.#pages.length = Math.max(0, this.#pages.length - this.#rng.below(6))
    return super.crash(power)
  }

  override stop(): void {
    const { services } = this
    void services?.archiving.flush().then(() => services.process.alive && super.stop())
  }

  protected override async addComponents(replica: Replica, process: Process): Promise<void> {
    const { world, name } = this.#cluster
    const { clusterId } = replica.cluster
    const deps = { replica, clock: process.clock, logger: SILENT }
    const author = { clusterId, clusterName: name, nodeId: this.id, version: 'simulated' }
    const archiving = new ArchiveManager({
      ...deps,
      author,
      dataDir: `/data/${this.id}`,
      journal: this.#journalOf(process),
      load: async () => ({
        Archiver,
        tryTarget,
        compression: NO_COMPRESSION,
        checkRecipients: async (texts) => [...texts],
        cipher: {
          ...SIMULATED_CIPHER,
          decrypt: (_identities, content, object) => {
            this.#cluster.broken('encryption', `${this.id} tried to decrypt ${object}`)
            return SIMULATED_CIPHER.decrypt([], content, object)
          },
        },
        openStore: async (_location, options) => world.target.open(process, options?.signal),
      }),
    })
    const standby = new Standby({
      ...deps,
      clusterId,
      openSource: async (site, prefix) => openSource(world, process, site, prefix, this.#rng),
    })
    this.#services = { process, replica, author, archiving, standby }
    const loaded = replica.machine
    let hasLed = false
    replica.onChange(({ role }) => {
      if (hasLed || role !== 'leader' || replica.machine === loaded) return
      hasLed = true
      world.count('nodes: leaders after a snapshot')
    })
    if (this.isOld) world.count('nodes: starts at level 6')
    void replica.stopped.then(() => {
      standby.stop()
      return archiving.stop()
    })
    await archiving.start()
    standby.start()
    if (process.alive) this.#cluster.loaded(replica.machine)
  }

  #journalOf(process: Process): JournalStore {
    const pages = this.#pages
    return {
      written: Promise.resolve(),
      read: async () => pages.map((page) => journalPage.decode(page)),
      append: (page) => void (process.alive && pages.push(Uint8Array.from(journalPage.encode(page)))),
      remove: () => void (process.alive && pages.splice(0)),
    }
  }
}
