import type { NodeId } from '../raft/types.ts'
import { decodeChecked, encodeChecked } from './checked-file.ts'
import { damaged } from './disk-failure.ts'
import type { Disk } from './disk.ts'

export const PEERS_FILE = 'peers'

/**
 * The incarnation of every peer that this node has ever accepted. A peer that returns with the same id but a
 * different incarnation has lost its data, including its votes and acknowledgments.
 */
export class PeersFile {
  readonly #disk: Disk
  #incarnations: ReadonlyMap<NodeId, number>
  #pendingWrite: Promise<void> = Promise.resolve()

  private constructor(disk: Disk, incarnations: Map<NodeId, number>) {
    this.#disk = disk
    this.#incarnations = incarnations
  }

  /** Creates an empty file, replacing any earlier one. */
  static async create(disk: Disk): Promise<PeersFile> {
    await disk.replaceFile(PEERS_FILE, encodeChecked({}))
    return new PeersFile(disk, new Map())
  }

  /** Throws DamagedDataError if the file is missing or corrupt. */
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

  incarnations(): ReadonlyMap<NodeId, number> {
    return this.#incarnations
  }

  /** Resolves once the peer's incarnation is durable. Rejects with DiskError or DiskFullError. */
  async remember(id: NodeId, incarnation: number): Promise<void> {
    // Writes are serialized because they share a temporary file.
    const written = this.#pendingWrite.then(async () => {
      if (this.#incarnations.get(id) === incarnation) return
      const next = new Map(this.#incarnations).set(id, incarnation)
      await this.#disk.replaceFile(PEERS_FILE, encodeChecked(Object.fromEntries(next)))
      this.#incarnations = next
    })
    this.#pendingWrite = written.catch(() => undefined)
    return written
  }

  /** Resolves once all pending writes have finished. */
  async close(): Promise<void> {
    await this.#pendingWrite
  }
}
