import { decodeChecked, encodeChecked } from './checked-file.ts'
import type { Disk } from './disk.ts'

export const ADDRESS_FILE = 'address'

/** Persists the address by which the cluster knows this node. */
export interface AddressStore {
  /** Undefined if no address has been saved yet. */
  readonly address: string | undefined
  /** Resolves once the address is durable. Rejects with DiskError or DiskFullError. */
  remember(address: string): Promise<void>
}

/**
 * Stores the address in a file. If the file is missing or corrupt, the node is assumed not to have moved. If it did
 * move, its peers can only find it if their own settings list the new address.
 */
export class AddressFile implements AddressStore {
  readonly #disk: Disk
  #address: string | undefined
  #pendingWrite: Promise<void> = Promise.resolve()

  private constructor(disk: Disk, address: string | undefined) {
    this.#disk = disk
    this.#address = address
  }

  static async open(disk: Disk): Promise<AddressFile> {
    const bytes = await disk.readFile(ADDRESS_FILE)
    const value = bytes === undefined ? undefined : decodeChecked(bytes)
    return new AddressFile(disk, typeof value === 'string' ? value : undefined)
  }

  get address(): string | undefined {
    return this.#address
  }

  remember(address: string): Promise<void> {
    if (address === this.#address) return this.#pendingWrite
    this.#address = address
    // Writes are serialized because they share a temporary file.
    const written = this.#pendingWrite.then(() =>
      this.#disk.replaceFile(ADDRESS_FILE, encodeChecked(address)),
    )
    this.#pendingWrite = written.catch(() => undefined)
    return written
  }

  /** Resolves once all pending writes have finished. */
  async close(): Promise<void> {
    await this.#pendingWrite
  }
}
