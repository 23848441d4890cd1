import { appendFile, readFile, rename, rm, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import {
  bool,
  type Codec,
  list,
  mapped,
  message,
  optional,
  ownBytes,
  string,
  uint,
  unlessZero,
} from '../../../wire/encoding/codec.ts'
import { leaseId } from '../../../wire/keys/leases.ts'
import { noItemLimit, recordedLease, type RevisionRecord } from '../../../wire/recovery/revision-record.ts'

/**
 * Metadata for one log entry, or for consecutive entries that share it. Includes leases and permissions only below
 * feature level `Identity`.
 */
export interface Note extends Pick<RevisionRecord, 'endedLeases' | 'leases' | 'rights' | 'user'> {
  /** The index of the last entry covered. */
  index: number
  /** The revision before these entries. Equals `revision` if no key changed. */
  readonly after: number
  revision: number
  timeMs: number | undefined
  /** True if the entry changed leases or permissions. Such a note covers exactly one entry. */
  readonly isEvent: boolean
}

/** The notes since the previous page, up to the entry at `index`. */
export interface JournalPage {
  readonly index: number
  readonly lostUpTo: number
  readonly notes: readonly Note[]
}

const note = message<Note>({
  index: [1, uint],
  after: [2, uint],
  revision: [3, uint],
  timeMs: [4, unlessZero(uint)],
  user: [5, optional(string)],
  leases: [6, list(recordedLease, 'leases', noItemLimit)],
  endedLeases: [7, list(leaseId, 'leases', noItemLimit)],
  rights: [8, optional(ownBytes)],
  isEvent: [9, bool],
})

export const journalPage: Codec<JournalPage> = message<JournalPage>({
  index: [1, uint],
  lostUpTo: [
    2,
    mapped(
      uint,
      (revision: number) => revision + 1,
      (stored) => stored - 1,
    ),
  ],
  notes: [3, list(note, 'notes', noItemLimit)],
})

/** A page starts with its length and its CRC32. */
const HEADER_BYTES = 8
/** The file is rotated at this size, replacing the older one. */
const FILE_BYTES = 4 * 1024 * 1024

/** Storage that keeps a journal across restarts. */
export type JournalStore = Pick<JournalFile, 'append' | 'read' | 'remove' | 'written'>

/**
 * Persists the journal in two files in the data directory. They are not synced, because losing them only loses
 * timestamps and users.
 */
export class JournalFile {
  readonly #newer: string
  readonly #older: string
  readonly #onError: (error: unknown) => void
  #bytes = 0
  #queue = Promise.resolve()

  constructor(dataDir: string, onError: (error: unknown) => void) {
    this.#newer = join(dataDir, 'archive-journal')
    this.#older = `${this.#newer}.old`
    this.#onError = onError
  }

  /** Resolves when all queued writes have finished. */
  get written(): Promise<void> {
    return this.#queue
  }

  /** Reads the intact pages, and truncates a page torn by a crash. */
  async read(): Promise<JournalPage[]> {
    const pages: JournalPage[] = []
    for (const path of [this.#older, this.#newer]) {
      const bytes = await readFile(path).catch(() => Buffer.alloc(0))
      let offset = 0
      while (offset + HEADER_BYTES < bytes.length) {
        const body = bytes.subarray(offset + HEADER_BYTES, offset + HEADER_BYTES + bytes.readUInt32BE(offset))
        if (body.length === 0 || crc32(body) !== bytes.readUInt32BE(offset + 4)) break
        pages.push(journalPage.decode(body))
        offset += HEADER_BYTES + body.length
      }
      if (offset < bytes.length) await truncate(path, offset).catch(this.#onError)
      this.#bytes = offset
    }
    return pages
  }

  append(page: JournalPage): void {
    const body = journalPage.encode(page)
    const bytes = Buffer.concat([Buffer.alloc(HEADER_BYTES), body])
    bytes.writeUInt32BE(body.length)
    bytes.writeUInt32BE(crc32(body), 4)
    this.#enqueue(async () => {
      // The file can contain password hashes.
      await appendFile(this.#newer, bytes, { mode: 0o600 })
      this.#bytes += bytes.length
      if (this.#bytes < FILE_BYTES) return
      await rename(this.#newer, this.#older)
      this.#bytes = 0
    })
  }

  remove(): void {
    this.#enqueue(async () => {
      for (const path of [this.#older, this.#newer]) await rm(path, { force: true })
      this.#bytes = 0
    })
  }

  #enqueue(work: () => Promise<void>): void {
    this.#queue = this.#queue.then(work).catch(this.#onError)
  }
}
