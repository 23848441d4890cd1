import type { FileHandle } from 'node:fs/promises'

/** Writes are collected into batches of this many bytes. */
export const BATCH_BYTES = 2 * 1024 * 1024

/** A sync starts after this many bytes, because a large backlog would delay the syncs of a node on the same disk. */
export const SYNC_BYTES = 16 * 1024 * 1024

type File = Pick<FileHandle, 'writev' | 'writeFile' | 'datasync' | 'sync'>

/**
 * Appends to a file in the background, so that receiving, writing and syncing overlap. A failure is reported by a later
 * `write`, and always by `finish`.
 */
export class FileWriter {
  readonly #file: File
  #batch: Uint8Array[] = []
  #batchBytes = 0
  #unsyncedBytes = 0
  #writing = Promise.resolve()
  #syncing = Promise.resolve()

  constructor(file: File) {
    this.#file = file
  }

  /** @param bytes must not be modified afterward */
  async write(bytes: Uint8Array): Promise<void> {
    this.#batch.push(bytes)
    this.#batchBytes += bytes.length
    if (this.#batchBytes < BATCH_BYTES) return
    await this.#writing
    this.#writing = this.#writeBatch()
    this.#writing.catch(() => {})
  }

  /** Resolves once everything is durable. */
  async finish(): Promise<void> {
    await this.#writing
    if (this.#batchBytes > 0) await this.#writeBatch()
    // Linux reports a failed writeback only once, so the final sync would not repeat it.
    await this.#syncing
    await this.#file.sync()
  }

  async #writeBatch(): Promise<void> {
    const [batch, bytes] = [this.#batch, this.#batchBytes]
    this.#batch = []
    this.#batchBytes = 0
    const { bytesWritten } = await this.#file.writev(batch)
    // A disk that fills up reports a short write, and the error only for the rest.
    if (bytesWritten < bytes) await this.#file.writeFile(Buffer.concat(batch).subarray(bytesWritten))
    this.#unsyncedBytes += bytes
    if (this.#unsyncedBytes < SYNC_BYTES) return
    this.#unsyncedBytes = 0
    await this.#syncing
    this.#syncing = this.#file.datasync()
    this.#syncing.catch(() => {})
  }
}
