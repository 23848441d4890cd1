import type { NodeId } from '../raft/types.ts'
import { decodeChecked, encodeChecked } from './checked-file.ts'
import { damaged } from './disk-failure.ts'
import type { Disk } from './disk.ts'

/** The name of the file. */
export const PEERS_FILE = 'peers'

/**
 * The incarnation of every peer that this node has ever accepted. If a peer comes back under the same id with another
 * incarnation, it has lost its data, and with it the votes and acknowledgements that it gave.
 */
export class PeersFile {
  readonly #disk: Disk
  #incarnations: ReadonlyMap<NodeId, number>
  #writing: Promise<void> = Promise.resolve()

  private constructor(disk: Disk, incarnations: Map<NodeId, number>) {
    this.#disk = disk
    this.#incarnations = incarnations
  }

  /** Creates an empty file, at the first start. */
  static async create(disk: Disk): Promise<PeersFile> {
    await disk.replaceFile(PEERS_FILE, encodeChecked({}))
    return new PeersFile(disk, new Map())
  }

  /** Throws DamagedDataError if the file is missing or broken. */
  static async open(disk: Disk): Promise<PeersFile> {
    const bytes = await disk.readFile(PEERS_FILE)
    if (bytes === undefined) throw damaged(`The ${PEERS_FILE} file in ${disk.path} is missing`)
    const value = decodeChecked(bytes)
    if (typeof value !== 'object' || value === null) {
      throw damaged(`The ${PEERS_FILE} file in ${disk.path} is corrupt (checksum mismatch)`)
    }
    const incarnations = new Map<NodeId, number>()
    for (const [id, incarnation] of Object.entries(value)) incarnations.set(id, Number(incarnation))
    return new PeersFile(disk, incarnations)
  }

  /** The known incarnations. */
  incarnations(): ReadonlyMap<NodeId, number> {
    return this.#incarnations
  }

  /** Resolves when the peer's incarnation is durable. Rejects with DiskError or DiskFullError. */
  async remember(id: NodeId, incarnation: number): Promise<void> {
    // One write at a time, because all of them use the same temporary file.
    const written = this.#writing.then(async () => {
      if (this.#incarnations.get(id) === incarnation) return
      const next = new Map(this.#incarnations).set(id, incarnation)
      await this.#disk.replaceFile(PEERS_FILE, encodeChecked(Object.fromEntries(next)))
      this.#incarnations = next
    })
    this.#writing = written.catch(() => undefined)
    return written
  }

  /** Resolves when all writes have ended. */
  async close(): Promise<void> {
    await this.#writing
  }
}
