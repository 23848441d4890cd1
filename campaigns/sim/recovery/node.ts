import { Archiver } from '../../../src/backup/archive/writer/archiver.ts'
import type { ArchiveManager } from '../../../src/backup/archive/writer/archive-manager.ts'
import { journalPage, type JournalStore } from '../../../src/backup/archive/writer/journal-file.ts'
import { tryTarget } from '../../../src/backup/archive/writer/target.ts'
import type { BaseAuthor } from '../../../src/backup/archive/writer/base.ts'
import type { StateMachine } from '../../../src/kv/types.ts'
import type { Standby } from '../../../src/standby/standby.ts'
import { ROOT } from '../../../src/kv/access/access-control.ts'
import type { NodeId } from '../../../src/raft/types.ts'
import type { Replica } from '../../../src/replica/replica.ts'
import { Rng } from '../engine/rng.ts'
import type { Process } from '../engine/process.ts'
import { EMPTY_IMAGE, SimulatedNode, type NodeHost, type NodeSetup, type RemovedDisk } from '../node.ts'
import { SIMULATED_CIPHER } from './cipher.ts'
import { openSource } from './source.ts'
import { NO_COMPRESSION, type Target } from './target.ts'
import type { AssembledNode, Environment } from '../../../src/server/assembly.ts'
import type { RecoveryView } from './views.ts'

/** The components of a running node that operator commands use. */
export interface Services {
  readonly process: Process
  readonly replica: Replica
  readonly author: BaseAuthor
  readonly archiving: ArchiveManager
  readonly standby: Standby
}

/** What a node needs from its cluster. */
interface RecoveryNodeHost extends NodeHost {
  readonly world: RecoveryView & { readonly target: Target }
  readonly name: string
  readonly isRunning: boolean
  loaded(machine: StateMachine): void
}

/** A node whose archive and standby use simulated stores and sources. */
export class RecoveryNode extends SimulatedNode {
  readonly #cluster: RecoveryNodeHost
  readonly #rng: Rng
  /** The pages of the archive's journal, which are never synced. */
  readonly #pages: Uint8Array[] = []
  #services: Services | undefined

  constructor(
    cluster: RecoveryNodeHost,
    id: NodeId,
    host: NodeHost = cluster,
    // Password hashing runs on other threads, so every caller is treated as root.
    setup: NodeSetup = { clusterName: cluster.name, userOf: () => ROOT },
  ) {
    super(host, id, setup)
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

  override swapDisk(next?: RemovedDisk): RemovedDisk {
    this.#pages.length = 0
    return super.swapDisk(next)
  }

  /** Gives the stopped node an empty disk. Unlike `swapDisk`, this needs no checker of Raft's invariants. */
  wipe(): void {
    this.#pages.length = 0
    this.disk.restore(EMPTY_IMAGE)
  }

  protected override storesOf(process: Process): Pick<Environment, 'archiveIo' | 'openSource'> {
    const { world } = this.#cluster
    const archiveIo: NonNullable<Environment['archiveIo']> = {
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
    }
    return {
      archiveIo,
      openSource: async (site, prefix) => openSource(world, process, site, prefix, this.#rng),
    }
  }

  protected override assembled({ features, replica }: AssembledNode, process: Process): void {
    const { world, name } = this.#cluster
    const author = {
      clusterId: replica.cluster.clusterId,
      clusterName: name,
      nodeId: this.id,
      version: 'simulated',
    }
    this.#services = {
      process,
      replica,
      author,
      archiving: features.archive.manager,
      standby: features.standby.manager,
    }
    const loaded = replica.machine
    let hasLed = false
    replica.events.status.subscribe(({ role }) => {
      if (hasLed || role !== 'leader' || replica.machine === loaded) return
      hasLed = true
      world.count('nodes: leaders after a snapshot')
    })
    this.#cluster.loaded(replica.machine)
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
