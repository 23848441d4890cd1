import type { NodeId } from '../raft/types.ts'
import type { Start } from '../wire/peers/hello.ts'
import { decodeChecked, encodeChecked } from './checked-file.ts'
import { damaged } from './disk-failure.ts'
import type { Disk } from './disk.ts'

export const STARTS_FILE = 'starts'

/**
 * How many of its own starts a directory remembers. The first start that differs distinguishes a copy from its
 * original, but only if a peer knows about that start. This must therefore exceed the number of times a node may
 * restart while a peer is offline.
 */
const MAX_OWN_STARTS = 64

/** The persistent records that distinguish the latest copy of a data directory from an older one. */
export interface StartStore {
  /**
   * Records a new start, with a random number that distinguishes it from all others. Once that is durable, resolves
   * to the directory's most recent starts, ending with this one. Rejects with DiskError or DiskFullError.
   *
   * @param logBatch the latest log batch on disk
   */
  recordStart(logBatch: number): Promise<readonly Start[]>
  /** True if the last start was by 0.7.0 or earlier, which demanded nothing of callers from other machines. */
  readonly servedAnyCaller: boolean
  /** The latest known start of each peer, with the latest known batch of its log. */
  readonly peers: ReadonlyMap<NodeId, Start>
  /** Records a peer's latest start, and resolves once it is durable. Rejects with DiskError or DiskFullError. */
  remember(id: NodeId, start: Start): Promise<void>
  /**
   * Forgets a peer's latest start, reverting to the previous one. Resolves once durable, and rejects like `remember`.
   */
  forget(id: NodeId): Promise<void>
  /**
   * Forgets all starts of a peer that now has a different data directory. Resolves once durable, and rejects like
   * `remember`.
   */
  forgetAll(id: NodeId): Promise<void>
  /** Peers that may have writes this directory lacks, because it is an older copy and the cluster continued with it. */
  readonly leftBehind: readonly NodeId[]
  /** Resolves once the list is durable. Rejects with DiskError or DiskFullError. */
  rememberLeftBehind(peers: readonly NodeId[]): Promise<void>
  /** The highest configuration index at which a peer accepted this directory while it was empty. Undefined if 0. */
  readonly admittedAt: number | undefined
  /** Raises `admittedAt`. Resolves once durable, and rejects like `remember`. */
  rememberAcceptance(index: number): Promise<void>
}

interface Content {
  readonly own: readonly Start[]
  /** The last two known starts of each peer, oldest first. */
  readonly peers: Readonly<Record<NodeId, readonly Start[]>>
  readonly leftBehind: readonly NodeId[]
  readonly admittedAt?: number | undefined
  /** The count of the last start by 0.8.0 or later. Earlier releases keep it unchanged, so it reveals a rollback. */
  readonly gatedAt?: number
}

const EMPTY_CONTENT: Content = Object.freeze({ own: [], peers: {}, leftBehind: [] })

/** Stores the starts of this node and its peers in a file in the data directory. */
export class StartsFile implements StartStore {
  readonly #disk: Disk
  readonly #random: () => number
  /** The content on disk. */
  #content: Content
  /** The content including changes that have not been written yet. */
  #pendingContent: Content
  #pendingWrite: Promise<void> = Promise.resolve()
  /** The next write, which has not started yet. It will include all changes made before it starts. */
  #nextWrite: Promise<void> | undefined

  private constructor(disk: Disk, random: () => number, content: Content) {
    this.#disk = disk
    this.#random = random
    this.#content = this.#pendingContent = content
  }

  /**
   * Earlier versions did not write this file, so a missing file just means that no starts are known. Throws
   * DamagedDataError if it is corrupt.
   *
   * @param random generates the random number for each start
   */
  static async open(disk: Disk, random: () => number): Promise<StartsFile> {
    const bytes = await disk.readFile(STARTS_FILE)
    const content = bytes === undefined ? EMPTY_CONTENT : decodeChecked(bytes)
    if (!isContent(content)) {
      throw damaged(`The ${STARTS_FILE} file in ${disk.path} is corrupt (checksum mismatch)`)
    }
    return new StartsFile(disk, random, content)
  }

  /** Oldest first. */
  get own(): readonly Start[] {
    return this.#content.own
  }

  get servedAnyCaller(): boolean {
    return this.own.at(-1)?.count !== this.#content.gatedAt
  }

  get peers(): ReadonlyMap<NodeId, Start> {
    return new Map(
      Object.entries(this.#content.peers).flatMap(([id, starts]) =>
        starts.slice(-1).map((newest) => [id, newest]),
      ),
    )
  }

  get leftBehind(): readonly NodeId[] {
    return this.#content.leftBehind
  }

  get admittedAt(): number | undefined {
    return this.#content.admittedAt
  }

  async rememberAcceptance(index: number): Promise<void> {
    if (index > (this.admittedAt ?? 0)) await this.#write((content) => ({ ...content, admittedAt: index }))
  }

  async recordStart(logBatch: number): Promise<readonly Start[]> {
    const count = (this.own.at(-1)?.count ?? 0) + 1
    const own = [...this.own, { count, random: this.#random(), logBatch }].slice(-MAX_OWN_STARTS)
    await this.#write((content) => ({ ...content, own, gatedAt: count }))
    return own
  }

  remember(id: NodeId, start: Start): Promise<void> {
    return this.#updatePeer(id, (starts) => {
      const others = starts.filter(({ count }) => count !== start.count)
      return [...others, start].slice(-2)
    })
  }

  forget(id: NodeId): Promise<void> {
    return this.#updatePeer(id, (starts) => starts.slice(0, -1))
  }

  forgetAll(id: NodeId): Promise<void> {
    return this.#updatePeer(id, () => [])
  }

  rememberLeftBehind(leftBehind: readonly NodeId[]): Promise<void> {
    return this.#write((content) => ({ ...content, leftBehind }))
  }

  /** Durably forgets everything about the peers, as if they were new. Rejects with DiskError or DiskFullError. */
  forgetPeers(): Promise<void> {
    return this.#write((content) => ({ ...content, peers: {}, leftBehind: [], admittedAt: undefined }))
  }

  /** Resolves once all pending writes have finished. */
  async close(): Promise<void> {
    await this.#pendingWrite
  }

  #updatePeer(id: NodeId, change: (starts: readonly Start[]) => readonly Start[]): Promise<void> {
    return this.#write((content) => {
      const starts = change(Object.hasOwn(content.peers, id) ? content.peers[id]! : [])
      return { ...content, peers: { ...content.peers, [id]: starts } }
    })
  }

  /** Batches all changes made during a write into the next one, because peers often start at the same time. */
  #write(change: (content: Content) => Content): Promise<void> {
    this.#pendingContent = change(this.#pendingContent)
    this.#nextWrite ??= this.#pendingWrite.then(async () => {
      this.#nextWrite = undefined
      const next = this.#pendingContent
      await this.#disk.replaceFile(STARTS_FILE, encodeChecked(next))
      this.#content = next
    })
    this.#pendingWrite = this.#nextWrite.catch(() => undefined)
    return this.#nextWrite
  }
}

function isContent(value: unknown): value is Content {
  return typeof value === 'object' && value !== null && 'own' in value && 'peers' in value
}
