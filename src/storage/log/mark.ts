import { crc32 } from 'node:zlib'
import type { HardState, NodeId, Term } from '../../raft/types.ts'
import { BrokenInvariantError } from '../../common/errors.ts'
import type { Disk, SlotFile } from '../disk.ts'

export const MARK_FILE = 'mark'

/** The slots are in separate pages, so that a single device write never touches both. */
const SLOT_STRIDE = 4096

/** The checksum, batch number, term and vote length. The vote itself follows. */
const HEADER_SIZE = 4 + 8 + 8 + 1

/** A point that the log is known to have reached. If the log is ever behind it, the log has lost data. */
export interface MarkContent extends HardState {
  /** The number of a log batch that has been synced. */
  readonly batchNumber: number
}

/**
 * A plain file next to the log that records how far the log got. LevelDB can silently lose its latest batches if its
 * write-ahead file is lost or corrupted, and only something outside LevelDB can detect that. The mark has two
 * checksummed slots that are written alternately, so a torn write leaves the previous one intact.
 */
export class Mark {
  readonly #file: SlotFile
  #slot: SlotTemplate | undefined
  #newest: MarkContent | undefined
  #nextSlot: number

  private constructor(file: SlotFile, found: MarkContent | undefined, nextSlot: number) {
    this.#file = file
    this.#newest = found
    this.#nextSlot = nextSlot
  }

  /** The latest intact content, or undefined if the file was missing, new, or corrupt in both slots. */
  get newest(): MarkContent | undefined {
    return this.#newest
  }

  /** Reads the mark without creating it. Returns undefined if it is missing or corrupt in both slots. */
  static async read(disk: Disk): Promise<MarkContent | undefined> {
    return newestOf(slotsOf(await disk.readFile(MARK_FILE)))?.content
  }

  /** Reads the mark and opens it for writing. Creates it if it is missing. */
  static async open(disk: Disk): Promise<Mark> {
    const found = newestOf(slotsOf(await disk.readFile(MARK_FILE)))
    const file = await disk.openSlotFile(MARK_FILE, 2 * SLOT_STRIDE)
    return new Mark(file, found?.content, found === undefined ? 0 : 1 - found.slot)
  }

  /** Writes without syncing, so a power loss may undo it. Throws DiskError or DiskFullError. */
  write(content: MarkContent): void {
    this.#file.write(this.#nextSlot * SLOT_STRIDE, this.#encode(content))
    this.#nextSlot = 1 - this.#nextSlot
    this.#newest = content
  }

  /** Resolves once all previous writes are durable. Rejects with DiskError or DiskFullError. */
  async sync(): Promise<void> {
    await this.#file.sync()
  }

  async close(): Promise<void> {
    await this.#file.close()
  }

  #encode(content: MarkContent): Uint8Array {
    if (this.#slot === undefined || !sameHardState(this.#slot, content)) this.#slot = templateOf(content)
    const { bytes, checked, view } = this.#slot
    view.setBigUint64(4, BigInt(content.batchNumber), true)
    view.setUint32(0, crc32(checked), true)
    return bytes
  }
}

/** A slot with a term and a vote, which rarely change. Each write fills in the batch number and the checksum. */
interface SlotTemplate extends HardState {
  readonly bytes: Buffer
  /** The part that the checksum covers. */
  readonly checked: Buffer
  readonly view: DataView
}

function templateOf({ currentTerm, votedFor }: HardState): SlotTemplate {
  const vote = Buffer.from(votedFor ?? '', 'utf8')
  if (vote.length > 255) throw new BrokenInvariantError('A node id must be at most 255 bytes')
  const bytes = Buffer.alloc(HEADER_SIZE + vote.length)
  bytes.writeBigUInt64LE(BigInt(currentTerm), 12)
  bytes[20] = vote.length
  bytes.set(vote, HEADER_SIZE)
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  return { currentTerm, votedFor, bytes, checked: bytes.subarray(4), view }
}

/**
 * Describes how the log contradicts the mark, or returns undefined if it does not. The log may be ahead of the mark.
 */
export function describeMismatch(log: MarkContent, mark: MarkContent): string | undefined {
  if (log.batchNumber < mark.batchNumber) {
    return `the log ends at batch ${log.batchNumber}, but batch ${mark.batchNumber} had been written`
  }
  if (log.currentTerm < mark.currentTerm) {
    return `the log is at term ${log.currentTerm}, but term ${mark.currentTerm} had been written`
  }
  if (log.currentTerm === mark.currentTerm && mark.votedFor !== undefined && log.votedFor !== mark.votedFor) {
    return `in term ${log.currentTerm} the log has ${describeVote(log.votedFor)}, but ${describeVote(mark.votedFor)} had been written`
  }
  if (log.batchNumber === mark.batchNumber && !sameHardState(log, mark)) {
    return (
      `at batch ${log.batchNumber} the log has term ${log.currentTerm} and ${describeVote(log.votedFor)}, ` +
      `but term ${mark.currentTerm} and ${describeVote(mark.votedFor)} had been written`
    )
  }
  return undefined
}

/** True if both hard states have the same term and the same vote. */
export function sameHardState(a: HardState, b: HardState): boolean {
  return a.currentTerm === b.currentTerm && a.votedFor === b.votedFor
}

function describeVote(votedFor: NodeId | undefined): string {
  return votedFor === undefined ? 'no vote' : `a vote for ${votedFor}`
}

interface Slot {
  readonly slot: number
  readonly content: MarkContent
}

function newestOf(slots: readonly Slot[]): Slot | undefined {
  const [a, b] = slots
  if (a === undefined || b === undefined) return a ?? b
  return b.content.batchNumber > a.content.batchNumber ? b : a
}

function slotsOf(file: Uint8Array | undefined): Slot[] {
  if (file === undefined) return []
  const bytes = Buffer.from(file.buffer, file.byteOffset, file.length)
  const slots: Slot[] = []
  for (const slot of [0, 1]) {
    const content = decode(bytes.subarray(slot * SLOT_STRIDE, (slot + 1) * SLOT_STRIDE))
    if (content !== undefined) slots.push({ slot, content })
  }
  return slots
}

function decode(slot: Buffer): MarkContent | undefined {
  if (slot.length < HEADER_SIZE) return undefined
  const end = HEADER_SIZE + slot[20]!
  if (slot.length < end || crc32(slot.subarray(4, end)) !== slot.readUInt32LE(0)) return undefined
  const currentTerm: Term = Number(slot.readBigUInt64LE(12))
  const votedFor = end === HEADER_SIZE ? undefined : slot.toString('utf8', HEADER_SIZE, end)
  return { batchNumber: Number(slot.readBigUInt64LE(4)), currentTerm, votedFor }
}
