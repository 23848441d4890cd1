import { maskedCrc32c } from './crc32c.ts'
import { type ChangeListener, ChangeType, Cursor, FormatError } from './format.ts'
import type { TableEntry } from './files.ts'

/** LevelDB's table format (doc/table_format.md): data blocks, filter, metaindex, index and footer, with no gaps. */
const FOOTER_SIZE = 48
const MAGIC = 0xdb47_7524_8b80_fb57n
/** Each block is followed by its type and the masked CRC32C of both. */
const TRAILER_SIZE = 5

const BlockType = { Plain: 0, Snappy: 1 } as const

/** The maximum number of block bytes in a single read. */
const READ_BYTES = 1024 * 1024

/** The position of a block. The size does not include the trailer. */
interface BlockHandle {
  readonly offset: number
  readonly size: number
}

/** Reads a range of the file. The bytes are valid until the next call. Throws FormatError if the file is too short. */
export type ReadRange = (offset: number, length: number) => Promise<Buffer>

/**
 * Verifies an entire table: its size, its footer and every block's checksum. Also checks that there are no gaps
 * between blocks, and that the first and last keys (including their sequence numbers) match the MANIFEST. Throws
 * FormatError.
 */
export async function verifyTable(
  read: ReadRange,
  size: number,
  entry: TableEntry,
  onChange?: ChangeListener,
): Promise<void> {
  if (size !== entry.size) throw new FormatError(`it is ${size} bytes long instead of ${entry.size}`)
  if (size < FOOTER_SIZE) throw new FormatError('it is too short to be a table')
  const { metaindex, index } = footerOf(await read(size - FOOTER_SIZE, FOOTER_SIZE))
  assertEnd(index, size - FOOTER_SIZE, 'index')
  assertEnd(metaindex, index.offset, 'metaindex')
  const blocks = handlesOf(contentOf(await readBlock(read, index)))
  const filters = handlesOf(contentOf(await readBlock(read, metaindex)))
  let end = 0
  for (const block of [...blocks, ...filters]) {
    if (block.offset !== end) throw new FormatError(`it has a gap at byte ${end}`)
    end = endOf(block)
  }
  if (end !== metaindex.offset) throw new FormatError(`it has a gap at byte ${end}`)
  if (blocks.length === 0) throw new FormatError('it has no data blocks')
  for (const run of runsOf([...blocks, ...filters])) {
    const [first] = run
    const part = await read(first.offset, endOf(run[run.length - 1]!) - first.offset)
    for (const block of run) {
      const raw = part.subarray(block.offset - first.offset, endOf(block) - first.offset)
      checkBlock(raw, block.offset)
      if (onChange !== undefined && !filters.includes(block)) reportChanges(contentOf(raw), onChange)
      if (block === blocks[0]) assertKey(firstKey(contentOf(raw)), entry.smallest, 'first')
      if (block === blocks[blocks.length - 1]) assertKey(lastKey(contentOf(raw)), entry.largest, 'last')
    }
  }
}

function footerOf(footer: Buffer): { metaindex: BlockHandle; index: BlockHandle } {
  if (footer.readBigUInt64LE(FOOTER_SIZE - 8) !== MAGIC) throw new FormatError('its footer is invalid')
  const cursor = new Cursor(footer.subarray(0, FOOTER_SIZE - 8))
  const metaindex = handleOf(cursor)
  const index = handleOf(cursor)
  while (!cursor.done) {
    if (cursor.take(1)[0] !== 0) throw new FormatError('its footer is invalid')
  }
  return { metaindex, index }
}

function handleOf(cursor: Cursor): BlockHandle {
  return { offset: cursor.uint(), size: cursor.uint() }
}

function endOf(block: BlockHandle): number {
  return block.offset + block.size + TRAILER_SIZE
}

function assertEnd(block: BlockHandle, end: number, name: string): void {
  if (endOf(block) !== end) throw new FormatError(`its ${name} block is at the wrong offset`)
}

async function readBlock(read: ReadRange, block: BlockHandle): Promise<Buffer> {
  const raw = await read(block.offset, block.size + TRAILER_SIZE)
  checkBlock(raw, block.offset)
  return raw
}

/** Verifies a block against its trailer. */
function checkBlock(raw: Buffer, offset: number): void {
  const end = raw.length - 4
  if (maskedCrc32c(raw, 0, end) !== raw.readUInt32LE(end)) {
    throw new FormatError(`its block at byte ${offset} has a checksum mismatch`)
  }
  const type = raw[end - 1]
  if (type !== BlockType.Plain && type !== BlockType.Snappy) {
    throw new FormatError(`its block at byte ${offset} has unknown type ${type}`)
  }
}

function contentOf(raw: Buffer): Buffer {
  const content = raw.subarray(0, raw.length - TRAILER_SIZE)
  return raw[content.length] === BlockType.Snappy ? decompressSnappy(content) : content
}

/** Decodes an index or metaindex block, whose values are the positions of other blocks. */
function handlesOf(content: Buffer): BlockHandle[] {
  return [...entriesOf(content)].map(({ value }) => handleOf(new Cursor(value)))
}

/** Yields the entries of a block. Each key is prefix-compressed against the previous one. */
function* entriesOf(content: Buffer): Generator<{ shared: number; suffix: Buffer; value: Buffer }> {
  if (content.length < 4) throw new FormatError('one of its blocks is too short')
  const restarts = content.readUInt32LE(content.length - 4)
  const end = content.length - 4 - restarts * 4
  if (end < 0) throw new FormatError('one of its blocks is too short')
  const cursor = new Cursor(content.subarray(0, end))
  while (!cursor.done) {
    const shared = cursor.uint()
    const unshared = cursor.uint()
    const valueLength = cursor.uint()
    const suffix = cursor.take(unshared)
    yield { shared, suffix, value: cursor.take(valueLength) }
  }
}

/** Reports copies of a data block's entries. Each key ends with a byte for its type, and seven for its sequence number. */
function reportChanges(content: Buffer, onChange: ChangeListener): void {
  let key = Buffer.alloc(0)
  for (const { shared, suffix, value } of entriesOf(content)) {
    if (shared > key.length) throw new FormatError('a key shares more bytes than the previous key has')
    key = Buffer.concat([key.subarray(0, shared), suffix])
    const end = key.length - 8
    if (end < 0) throw new FormatError('a key is too short')
    const sequence = Number(key.readBigUInt64LE(end) >> 8n)
    onChange(key.subarray(0, end), key[end] === ChangeType.Put ? Buffer.from(value) : undefined, sequence)
  }
}

function firstKey(content: Buffer): Buffer {
  for (const { suffix } of entriesOf(content)) return suffix
  throw new FormatError('its first block is empty')
}

function lastKey(content: Buffer): Buffer {
  // Built in place, because copying each shared prefix takes quadratic time. No key is longer than its block.
  const key = Buffer.allocUnsafe(content.length)
  let length = 0
  for (const { shared, suffix } of entriesOf(content)) {
    if (shared > length) throw new FormatError('a key shares more bytes than the previous key has')
    length = shared + suffix.copy(key, shared)
  }
  return key.subarray(0, length)
}

function assertKey(found: Buffer, expected: Buffer, which: string): void {
  if (!found.equals(expected)) throw new FormatError(`its ${which} key does not match MANIFEST`)
}

/** Groups consecutive blocks so that each group takes a single read. */
function* runsOf(blocks: readonly BlockHandle[]): Generator<[BlockHandle, ...BlockHandle[]]> {
  let run: BlockHandle[] = []
  for (const block of blocks) {
    const [first] = run
    if (first !== undefined && endOf(block) - first.offset > READ_BYTES) {
      yield run as [BlockHandle, ...BlockHandle[]]
      run = []
    }
    run.push(block)
  }
  if (run.length > 0) yield run as [BlockHandle, ...BlockHandle[]]
}

/** The maximum compression ratio: a three-byte element can copy up to 64 bytes. */
const MAX_COMPRESSION_RATIO = 22

/**
 * Decompresses a Snappy block (google/snappy, format_description.txt). Throws FormatError if it is invalid. Speed
 * does not matter, because only the indexes and the first and last block of each table are decompressed here.
 */
export function decompressSnappy(compressed: Buffer): Buffer {
  const cursor = new Cursor(compressed)
  const length = cursor.uint()
  if (length > compressed.length * MAX_COMPRESSION_RATIO)
    throw new FormatError(`a block has an implausible declared length of ${length} bytes`)
  const output = Buffer.allocUnsafe(length)
  let position = 0
  while (!cursor.done) {
    const tag = cursor.take(1)[0]!
    const element = elementOf(tag, cursor)
    if (position + element.length > length)
      throw new FormatError('a block is longer than its declared length')
    if (element.offset === 0) output.set(cursor.take(element.length), position)
    else {
      const from = position - element.offset
      if (from < 0) throw new FormatError('a block refers to bytes before its start')
      // Byte by byte, because a copy may overlap its own output.
      for (let i = 0; i < element.length; i++) output[position + i] = output[from + i]!
    }
    position += element.length
  }
  if (position !== length) throw new FormatError('a block is shorter than its declared length')
  return output
}

/**
 * Decodes an element: either a literal (offset 0), whose bytes follow, or a copy of the output from `offset` bytes
 * back.
 */
function elementOf(tag: number, cursor: Cursor): { length: number; offset: number } {
  const high = tag >>> 2
  switch (tag & 3) {
    case 0:
      return { length: 1 + (high < 60 ? high : readLittleEndian(cursor.take(high - 59))), offset: 0 }
    case 1:
      return copyOf(4 + (high & 7), ((tag >>> 5) << 8) | cursor.take(1)[0]!)
    case 2:
      return copyOf(1 + high, readLittleEndian(cursor.take(2)))
    default:
      return copyOf(1 + high, readLittleEndian(cursor.take(4)))
  }
}

function copyOf(length: number, offset: number): { length: number; offset: number } {
  if (offset === 0) throw new FormatError('a block refers to itself')
  return { length, offset }
}

function readLittleEndian(bytes: Buffer): number {
  return bytes.readUIntLE(0, bytes.length)
}
