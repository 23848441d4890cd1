import type { NodeId } from '../raft/types.ts'
import type { Start } from '../wire/hello.ts'
import { decodeChecked, encodeChecked } from './checked-file.ts'
import { damaged } from './disk-failure.ts'
import type { Disk } from './disk.ts'

const FILE = 'starts'

/**
 * How many of its own starts a directory remembers. The first start that differs distinguishes a copy from its
 * original, but only if a peer knows about that start. This must therefore exceed the number of times a node may
 * restart while a peer is offline.
 */
const KEPT = 64

/** The persistent records that distinguish the latest copy of a data directory from an older one. */
export interface StartMemory {
  /**
   * Records a new start, with a random number that distinguishes it from all others. Once that is durable, resolves
   * to the directory's most recent starts, ending with this one. Rejects with DiskError or DiskFullError.
   *
   * @param logBatch the latest log batch on disk
   */
  begin(logBatch: number): Promise<readonly Start[]>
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
  /**
   * Peers that may have writes this directory lacks, because it is an older copy and the cluster continued with it.
   */
  readonly leftBehind: readonly NodeId[]
  /** Resolves once the list is durable. Rejects with DiskError or DiskFullError. */
  rememberLeftBehind(peers: readonly NodeId[]): Promise<void>
}

interface Content {
  readonly own: readonly Start[]
  /** The last two known starts of each peer, oldest first. */
  readonly peers: Readonly<Record<NodeId, readonly Start[]>>
  readonly leftBehind: readonly NodeId[]
}

const NOTHING: Content = Object.freeze({ own: [], peers: {}, leftBehind: [] })

/** Stores the starts of this node and its peers in a file in the data directory. */
export class StartsFile implements StartMemory {
  readonly #disk: Disk
  readonly #draw: () => number
  /** The content on disk. */
  #content: Content
  /** The content including changes that have not been written yet. */
  #wanted: Content
  #writing: Promise<void> = Promise.resolve()
  /** The next write, which has not started yet. It will include all changes made before it starts. */
  #next: Promise<void> | undefined

  private constructor(disk: Disk, draw: () => number, content: Content) {
    this.#disk = disk
    this.#draw = draw
    this.#content = this.#wanted = content
  }

  /**
   * Earlier versions did not write this file, so a missing file just means that no starts are known. Throws
   * DamagedDataError if it is corrupt.
   *
   * @param random generates the random number for each start
   */
  static async open(disk: Disk, draw: () => number): Promise<StartsFile> {
    const bytes = await disk.readFile(FILE)
    const content = bytes === undefined ? NOTHING : decodeChecked(bytes)
    if (!isContent(content)) {
      throw damaged(`The ${FILE} file in ${disk.path} is corrupt (checksum mismatch)`)
    }
    return new StartsFile(disk, draw, content)
  }

  /** Oldest first. */
  get own(): readonly Start[] {
    return this.#content.own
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

  async begin(logBatch: number): Promise<readonly Start[]> {
    const count = (this.own.at(-1)?.count ?? 0) + 1
    const own = [...this.own, { count, random: this.#draw(), logBatch }].slice(-KEPT)
    await this.#write((content) => ({ ...content, own }))
    return own
  }

  remember(id: NodeId, start: Start): Promise<void> {
    return this.#changePeer(id, (starts) => {
      const before = starts.filter(({ count }) => count !== start.count)
      return [...before, start].slice(-2)
    })
  }

  forget(id: NodeId): Promise<void> {
    return this.#changePeer(id, (starts) => starts.slice(0, -1))
  }

  forgetAll(id: NodeId): Promise<void> {
    return this.#changePeer(id, () => [])
  }

  rememberLeftBehind(leftBehind: readonly NodeId[]): Promise<void> {
    return this.#write((content) => ({ ...content, leftBehind }))
  }

  /** Durably forgets everything about the peers, as if they were new. Rejects with DiskError or DiskFullError. */
  forgetPeers(): Promise<void> {
    return this.#write((content) => ({ ...content, peers: {}, leftBehind: [] }))
  }

  /** Resolves once all pending writes have finished. */
  async close(): Promise<void> {
    await this.#writing
  }

  #changePeer(id: NodeId, change: (starts: readonly Start[]) => readonly Start[]): Promise<void> {
    return this.#write((content) => {
      const starts = change(Object.hasOwn(content.peers, id) ? content.peers[id]! : [])
      return { ...content, peers: { ...content.peers, [id]: starts } }
    })
  }

  /** Batches all changes made during a write into the next one, because peers often start at the same time. */
  #write(change: (content: Content) => Content): Promise<void> {
    this.#wanted = change(this.#wanted)
    this.#next ??= this.#writing.then(async () => {
      this.#next = undefined
      const next = this.#wanted
      await this.#disk.replaceFile(FILE, encodeChecked(next))
      this.#content = next
    })
    this.#writing = this.#next.catch(() => undefined)
    return this.#next
  }
}

function isContent(value: unknown): value is Content {
  return typeof value === 'object' && value !== null && 'own' in value && 'peers' in value
}
