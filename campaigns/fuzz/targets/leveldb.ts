import { maskedCrc32c } from '../../../src/storage/leveldb/crc32c.ts'
import { replayManifest } from '../../../src/storage/leveldb/files.ts'
import { FormatError } from '../../../src/storage/leveldb/format.ts'
import { BLOCK_SIZE, RecordLogReader } from '../../../src/storage/leveldb/record-log.ts'
import { decompressSnappy, verifyTable } from '../../../src/storage/leveldb/table.ts'
import { DECODERS } from '../../../test/wire/decoders.ts'
import { EMPTY, joinParts, splitParts, type Target } from '../target.ts'

const COMMON = {
  covers: ['files', 'format', 'record-log', 'table'].map((file) => `storage/leveldb/${file}.ts`),
  isAsync: false,
  throws: [FormatError],
}

function examplesOf(decoder: string): Uint8Array[] {
  return [...DECODERS.find(({ name }) => name === decoder)!.valid]
}

export function varint(value: number): number[] {
  return value < 0x80 ? [value] : [(value & 0x7f) | 0x80, ...varint(value >>> 7)]
}

/** Encodes an uncompressed block with one restart point, followed by its type. */
function blockOf(
  ...entries: readonly (readonly [shared: number, suffix: string, value: number[]])[]
): Buffer {
  const bytes = entries.flatMap(([shared, suffix, value]) => [
    ...[shared, suffix.length, value.length],
    ...Buffer.from(suffix),
    ...value,
  ])
  return Buffer.from([...bytes, 0, 0, 0, 0, 1, 0, 0, 0, 0])
}

/** Converts a short block to a single Snappy literal. */
function compressed(block: Buffer): Buffer {
  const content = block.subarray(0, -1)
  return Buffer.from([content.length, (content.length - 1) << 2, ...content, 1])
}

/** Adds checksums to the blocks. An empty index or footer is replaced by the correct one. */
function tableOf(blocks: readonly Buffer[], metaindex: Buffer, index: Buffer, footer: Buffer): Buffer {
  let file = EMPTY
  const append = (block: Buffer): number[] => {
    const handle = [...varint(file.length), ...varint(Math.max(0, block.length - 1))]
    file = Buffer.concat([file, block], file.length + block.length + 4)
    file.writeUInt32LE(maskedCrc32c(block, 0, block.length), file.length - 4)
    return handle
  }
  const correctIndex = blockOf(...blocks.map((block) => [0, 'k', append(block)] as const))
  const handles = Buffer.from([...append(metaindex), ...append(index.length > 0 ? index : correctIndex)])
  const magic = Buffer.from('57fb808b247547db', 'hex')
  return Buffer.concat([file, Buffer.concat([footer.length > 0 ? footer : handles], 40), magic])
}

/** An input is the first and last key, the metaindex, the index, the footer, and the data blocks. */
const table: Target = {
  ...COMMON,
  name: 'leveldb-table',
  isAsync: true,
  seeds() {
    const block = blockOf([0, 'ka', [1]], [1, 'b', [2, 3]])
    const index = compressed(blockOf([0, 'k', [0, block.length - 1]]))
    return [
      joinParts('ka', 'kb', blockOf(), EMPTY, EMPTY, compressed(block), block),
      joinParts('ka', 'kb', blockOf(), index, EMPTY, block),
    ]
  },
  run(input) {
    const [smallest, largest = EMPTY, metaindex = EMPTY, index = EMPTY, footer = EMPTY, ...blocks] =
      splitParts(input)
    const file = tableOf(blocks, metaindex, index, footer)
    const read = async (offset: number, length: number): Promise<Buffer> => {
      // Like the real reader, allocate before finding out that the file is too short.
      const bytes = Buffer.allocUnsafe(length)
      if (offset + length > file.length) throw new FormatError('unexpected end of file')
      file.copy(bytes, 0, offset)
      return bytes
    }
    return verifyTable(read, file.length, { number: 1, size: file.length, smallest, largest })
  },
}

const FRAGMENT_HEADER = 7

function fragmentOf(type: number, content: Uint8Array, length = content.length): Buffer {
  return Buffer.from([0, 0, 0, 0, length & 0xff, length >> 8, type, ...content])
}

/** Each part is a block, padded unless it is the last. A fragment's checksum is repaired if it is zero. */
const log: Target = {
  ...COMMON,
  name: 'leveldb-log',
  seeds() {
    const [edit = EMPTY] = examplesOf('replayManifest')
    const filling = (type: number): Buffer => fragmentOf(type, edit, BLOCK_SIZE - FRAGMENT_HEADER)
    return [
      Buffer.concat([fragmentOf(1, edit), fragmentOf(1, edit)]),
      joinParts(filling(2), filling(3), fragmentOf(4, edit)),
    ]
  },
  run(input) {
    const reader = new RecordLogReader(input.length % 2 === 0 ? Infinity : 12, () => {})
    const parts = splitParts(input, 4)
    for (const [i, part] of parts.entries()) {
      const block = Buffer.concat(
        [part],
        i < parts.length - 1 ? BLOCK_SIZE : Math.min(part.length, BLOCK_SIZE),
      )
      for (let at = 0; at + FRAGMENT_HEADER <= Math.min(part.length, block.length);) {
        const end = at + FRAGMENT_HEADER + block.readUInt16LE(at + 4)
        if (end <= block.length && block.readUInt32LE(at) === 0)
          block.writeUInt32LE(maskedCrc32c(block, at + 6, end), at)
        at = end
      }
      reader.block(block)
    }
    reader.finish()
  },
  throws: [],
}

const manifest: Target = {
  ...COMMON,
  name: 'leveldb-manifest',
  seeds: () => examplesOf('replayManifest'),
  run: (input) => replayManifest(splitParts(input)),
}

const snappy: Target = {
  ...COMMON,
  name: 'snappy',
  seeds: () => examplesOf('expandSnappy'),
  run: decompressSnappy,
}

export const LEVELDB_TARGETS: readonly Target[] = [table, log, manifest, snappy]
