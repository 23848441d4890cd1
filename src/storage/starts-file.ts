import type { NodeId } from '../raft/types.ts'
import type { Start } from '../wire/hello.ts'
import { decodeChecked, encodeChecked } from './checked-file.ts'
import { damaged } from './disk-failure.ts'
import type { Disk } from './disk.ts'

const FILE = 'starts'

/**
 * The number of its own starts that a directory remembers. The first start that differs tells a copy from its original,
 * but only if a peer knows that start. So the number must be larger than the starts of a node while a peer is away.
 */
const KEPT = 64

/** The durable facts that tell the newest copy of a data directory from an older one. */
export interface StartMemory {
  /**
   * Draws a random number that distinguishes this start from all others. Resolves when it is durable, to the latest
   * starts of this directory, this one last. Rejects with DiskError or DiskFullError.
   *
   * @param logBatch the newest batch of the log that is on disk
   */
  begin(logBatch: number): Promise<readonly Start[]>
  /** The newest known start of each peer, with the newest known batch of its log. */
  readonly peers: ReadonlyMap<NodeId, Start>
  /** Resolves when the newest start of a peer is durable. Rejects with DiskError or DiskFullError. */
  remember(id: NodeId, start: Start): Promise<void>
  /** Forgets a peer's newest start, so that the one before it counts again. Resolves when durable. Rejects as above. */
  forget(id: NodeId): Promise<void>
  /** Forgets all starts of a peer, which has another data directory now. Resolves when durable. Rejects as above. */
  forgetAll(id: NodeId): Promise<void>
  /** Peers that may hold writes which this directory lacks: it is an older copy, and the cluster went on with it. */
  readonly leftBehind: readonly NodeId[]
  /** Resolves when the list is durable. Rejects with DiskError or DiskFullError. */
  rememberLeftBehind(peers: readonly NodeId[]): Promise<void>
}

interface Content {
  readonly own: readonly Start[]
  /** The last two known starts of each peer, the newest last. */
  readonly peers: Readonly<Record<NodeId, readonly Start[]>>
  readonly leftBehind: readonly NodeId[]
}

const NOTHING: Content = Object.freeze({ own: [], peers: {}, leftBehind: [] })

/** Keeps the starts of this node and its peers in a file of the data directory. */
export class StartsFile implements StartMemory {
  readonly #disk: Disk
  readonly #draw: () => number
  /** The content on disk. */
  #content: Content
  /** The content with all changes that are not written yet. */
  #wanted: Content
  #writing: Promise<void> = Promise.resolve()
  /** The next write, which has not begun. It takes all changes made until then. */
  #next: Promise<void> | undefined

  private constructor(disk: Disk, draw: () => number, content: Content) {
    this.#disk = disk
    this.#draw = draw
    this.#content = this.#wanted = content
  }

  /**
   * Earlier versions did not write this file, so if it is missing, no start is known. Throws DamagedDataError if it is
   * broken.
   *
   * @param draw draws the random number of a start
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

  /** Forgets everything about the peers, durably, as if they were new. Rejects with DiskError or DiskFullError. */
  forgetPeers(): Promise<void> {
    return this.#write((content) => ({ ...content, peers: {}, leftBehind: [] }))
  }

  /** Resolves when all writes have ended. */
  async close(): Promise<void> {
    await this.#writing
  }

  #changePeer(id: NodeId, change: (starts: readonly Start[]) => readonly Start[]): Promise<void> {
    return this.#write((content) => {
      const starts = change(Object.hasOwn(content.peers, id) ? content.peers[id]! : [])
      return { ...content, peers: { ...content.peers, [id]: starts } }
    })
  }

  /** Collects all changes made during a write into the next one, because peers often start at the same time. */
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
