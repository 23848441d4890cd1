import { KEY_BYTES } from '../wire/access/token.ts'
import { decodeChecked, encodeChecked } from './checked-file.ts'
import type { Disk } from './disk.ts'
import { PRIVATE_FILE_MODE } from './private-directory.ts'

export const TOKEN_KEY_FILE = 'token-key'

/**
 * Stores the private key with which this node signs tokens. It belongs to one incarnation, so a directory that is turned
 * into a new cluster cannot sign for the old one.
 */
export class TokenKeyFile {
  readonly #disk: Disk
  readonly #incarnation: number
  #pendingWrite: Promise<void> = Promise.resolve()

  constructor(disk: Disk, incarnation: number) {
    this.#disk = disk
    this.#incarnation = incarnation
  }

  /** Resolves to undefined if the file is missing, unreadable or damaged. */
  async read(): Promise<Uint8Array | undefined> {
    const bytes = await this.#disk.readFile(TOKEN_KEY_FILE).catch(() => undefined)
    const { incarnation, key } = ((bytes && decodeChecked(bytes)) ?? {}) as Record<string, unknown>
    if (incarnation !== this.#incarnation || typeof key !== 'string') return undefined
    const seed = Buffer.from(key, 'base64')
    return seed.length === KEY_BYTES ? seed : undefined
  }

  /** Rejects with DiskError or DiskFullError. */
  write(seed: Uint8Array): Promise<void> {
    const content = encodeChecked({
      incarnation: this.#incarnation,
      key: Buffer.from(seed).toString('base64'),
    })
    const replace = (): Promise<void> => this.#disk.replaceFile(TOKEN_KEY_FILE, content, PRIVATE_FILE_MODE)
    return (this.#pendingWrite = this.#pendingWrite.then(replace, replace))
  }

  async close(): Promise<void> {
    await this.#pendingWrite.catch(() => undefined)
  }
}
