import type { SavedKeys } from '../wire/access/issuers.ts'
import { decodeChecked, encodeChecked } from './checked-file.ts'
import type { Disk } from './disk.ts'

export const ISSUER_KEYS_FILE = 'issuer-keys'

type Files = Pick<Disk, 'readFile' | 'replaceFile'>

/** The public keys last fetched from each issuer of tokens, for a node that starts while an issuer is down. */
export class IssuerKeysFile {
  /** The contents when the file was opened, by a hash of the issuer's settings. */
  readonly sets: ReadonlyMap<string, SavedKeys>
  readonly #disk: Files
  #pendingWrite: Promise<void> = Promise.resolve()
  #isClosed = false

  private constructor(disk: Files, sets: ReadonlyMap<string, SavedKeys>) {
    this.#disk = disk
    this.sets = sets
  }

  /** The file is only a cache, so it counts as empty if it is unreadable or corrupt. */
  static async open(disk: Files): Promise<IssuerKeysFile> {
    const bytes = await disk.readFile(ISSUER_KEYS_FILE).catch(() => undefined)
    const entries = Object.entries(Object(bytes && decodeChecked(bytes)) as Record<string, SavedKeys>)
    return new IssuerKeysFile(disk, new Map(entries.filter(([, set]) => isSavedKeys(set))))
  }

  /** Rejects with DiskError or DiskFullError. Does nothing after `close`, because a fetch can outlast the node. */
  replace(sets: ReadonlyMap<string, SavedKeys>): Promise<void> {
    if (this.#isClosed) return Promise.resolve()
    const bytes = encodeChecked(Object.fromEntries(sets))
    // Writes are serialized because they share a temporary file.
    const written = this.#pendingWrite.then(() => this.#disk.replaceFile(ISSUER_KEYS_FILE, bytes))
    this.#pendingWrite = written.catch(() => undefined)
    return written
  }

  /** Resolves once all pending writes have finished. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#pendingWrite
  }
}

function isSavedKeys(set: Partial<SavedKeys> | null): boolean {
  return typeof set?.jwks === 'string' && Number.isSafeInteger(set.fetchedAtMs)
}
