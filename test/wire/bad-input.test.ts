import assert from 'node:assert/strict'
import { crc32 } from 'node:zlib'
import { readdirSync, readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import * as fc from 'fast-check'
import { DamagedDataError } from '../../src/common/errors.ts'
import { decodeMeta, META_KEY, sealedRecord } from '../../src/kv/layout.ts'
import { decodeChecked } from '../../src/storage/checked-file.ts'
import { decompressSnappy } from '../../src/storage/leveldb/table.ts'
import { nullDestination, StateBuilder } from '../../src/storage/snapshot/builder.ts'
import {
  chunkChecksum,
  decodeChunk,
  initialCursor,
  decodeSnapshotMeta,
} from '../../src/storage/snapshot/chunk.ts'
import { SnapshotError, type SnapshotMeta } from '../../src/storage/snapshot/snapshot.ts'
import { decodeCommand } from '../../src/wire/log/command.ts'
import { decodeClientFrame } from '../../src/wire/exchange/frames.ts'
import { membersRequest } from '../../src/wire/admin/members.ts'
import { decodePeerFrame } from '../../src/wire/peers/message.ts'
import { MAX_ITEMS, WireError, Writer } from '../../src/wire/encoding/protobuf.ts'
import { decodeSnapshotFrame } from '../../src/wire/peers/snapshot-frame.ts'
import { rangeRequest } from '../../src/wire/unary/reads.ts'
import { transactionRequest } from '../../src/wire/commands/transaction.ts'
import { EXAMPLES } from '../recorded/examples.ts'
import { smallCopy } from '../support/small-backup.ts'
import { DECODERS, type Decoder } from './decoders.ts'
import { withRepeatedFields, mutated, withNestedFields } from './mutations.ts'
import { RUNS } from './oracle.ts'

/**
 * The number of bad inputs per decoder. For a long search, set `BALSA_BAD_INPUTS=100000`, which uses new inputs on
 * each run.
 */
const GIVEN = process.env.BALSA_BAD_INPUTS
const SEARCH = GIVEN === undefined ? { ...RUNS, numRuns: 40 } : { numRuns: Number(GIVEN) }

/** A message with `FIELDS` fields may take `MAX_MS` of CPU time. The largest messages have forty times as many. */
const FIELDS = 200_000
const MAX_MS = 500
/**
 * The maximum memory for a decoded value, as a multiple of its encoded size. Overlong lists are rejected and use
 * none.
 */
const MAX_MEMORY_FACTOR = 10
/** The same where lists may have any length: an empty item takes two bytes on the wire, and an object in memory. */
const MAX_MEMORY_FACTOR_UNLIMITED = 80

/** Returns the decoded value, or undefined if the decoder throws one of its declared errors. */
function survives({ decode, throws }: Decoder, bytes: Uint8Array): unknown {
  try {
    return decode(bytes)
  } catch (error) {
    if (throws.some((Class) => error instanceof Class)) return undefined
    throw error
  }
}

/** Returns a function that reports the bytes in use, excluding garbage. */
function memoryMeter(): () => number {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as () => void
  return () => {
    collect()
    return process.memoryUsage().heapUsed
  }
}

/** Appends the correct checksum to the first chunk of a snapshot. */
function chained(body: Uint8Array, meta: SnapshotMeta): Buffer {
  const bytes = Buffer.concat([body, Buffer.of(0x7d, 0, 0, 0, 0)])
  bytes.writeUInt32LE(chunkChecksum(bytes, initialCursor(meta).checksum), bytes.length - 4)
  return bytes
}

const hex = (text: string): Buffer => Buffer.from(text.replaceAll(' ', ''), 'hex')

describe('bytes from the network and from files', () => {
  for (const decoder of DECODERS) {
    it(`${decoder.name} accepts or rejects them`, async () => {
      for (const bytes of decoder.valid) decoder.decode(bytes)
      const bad = fc.oneof(
        { weight: 9, arbitrary: mutated(decoder.valid) },
        { weight: 1, arbitrary: fc.uint8Array({ maxLength: 60 }) },
      )
      await fc.assert(
        fc.property(bad, (bytes) => void survives(decoder, bytes)),
        SEARCH,
      )
    })
  }

  it('a snapshot is accepted or rejected', async () => {
    const { head, chunks } = await smallCopy()
    const meta = decodeSnapshotMeta(head.meta)
    const body = chunks[0]!.subarray(0, -5)
    await fc.assert(
      fc.property(mutated([body]), async (wrong) => {
        const builder = new StateBuilder(meta, nullDestination())
        try {
          await builder.add(chained(wrong, meta))
          await builder.finish()
        } catch (error) {
          if (!(error instanceof SnapshotError)) throw error
        }
      }),
      SEARCH,
    )
  })

  it('go through a decoder in this list', () => {
    const known = ['./decoders.ts', '../recorded/examples.ts']
      .map((path) => readFileSync(new URL(path, import.meta.url), 'utf8'))
      .join('\n')
    const source = new URL('../../src/', import.meta.url)
    const files = ['wire', 'kv', 'storage'].flatMap((folder) =>
      readdirSync(new URL(folder, source), { recursive: true }).map((name) => `${folder}/${name as string}`),
    )
    const sources = files.filter((path) => path.endsWith('.ts'))
    const missing = sources.flatMap((path) =>
      [
        ...readFileSync(new URL(path, source), 'utf8').matchAll(
          /^export (?:function (decode[A-Z]\w*)|const (?:(decode[A-Z]\w*) =|(\w+): (?:Configuration)?Codec\b))/gm,
        ),
      ]
        .map(([, ...names]) => names.find((name) => name !== undefined)!)
        .filter((name) => !new RegExp(`\\b${name}\\b`).test(known)),
    )
    assert.deepEqual(missing, [])
  })

  if (GIVEN === undefined) return

  it('use little time and memory', () => {
    const memory = memoryMeter()
    for (const decoder of DECODERS) {
      const maxFactor = decoder.hasNoItemLimit ? MAX_MEMORY_FACTOR_UNLIMITED : MAX_MEMORY_FACTOR
      const free = memory()
      for (const valid of decoder.valid) {
        for (const bytes of withNestedFields(valid, 20_000)) survives(decoder, bytes)
        for (const bytes of withRepeatedFields(valid, FIELDS)) {
          const input = `${bytes.length} bytes: ${Buffer.from(bytes.subarray(0, 20)).toString('hex')}…`
          const found: unknown[] = []
          const measure = (): number => {
            const before = process.cpuUsage()
            found[0] = survives(decoder, bytes)
            return process.cpuUsage(before).user / 1000
          }
          // A single run may also pay for collecting the garbage of earlier ones.
          let ms = measure()
          for (let runs = 1; runs < 3 && ms >= MAX_MS; runs++) ms = measure()
          assert.ok(ms < MAX_MS, `${decoder.name} takes ${ms} ms for ${input}`)
          if (found[0] === undefined) continue
          const times = (memory() - free) / bytes.length
          assert.ok(times < maxFactor, `${decoder.name} takes ${times} times the memory of ${input}`)
          found.length = 0 // Keeps it alive until here.
        }
      }
    }
  })
})

describe('bad input regressions', () => {
  it('a list of millions of empty messages, which used fifty times its size in memory', () => {
    const empty = (tag: number): Buffer => Buffer.alloc(2 * (MAX_ITEMS + 1), Buffer.of(tag, 0))
    assert.throws(() => membersRequest.decode(empty(0x0a)), WireError)
    assert.throws(() => decodeChunk(empty(0x12)), WireError)
  })

  it('a field repeated many times, which took many seconds to decode', () => {
    const [range, step] = ['2a00', '2200']
    for (const [decode, bytes] of [
      [rangeRequest.decode, `${range} ${range}`],
      [decodeClientFrame, '0a00 0a00'],
      [decodePeerFrame, '0a00 0a00'],
      [decodeSnapshotFrame, '0a00 0a00'],
      [decodeCommand, '5a00 5a00'],
      [decodeCommand, '6204 2a00 2a00'],
      [decodeCommand, '4a04 0a00 0a00'],
      [transactionRequest.decode, '0a00 0a00'],
      [transactionRequest.decode, `0a06 1204 ${step} ${step}`],
    ] as const)
      assert.throws(
        () => decode(hex(bytes)),
        (error: Error) => error instanceof WireError && /twice/.test(error.message),
      )
  })

  it('an invalid state record with a correct checksum', () => {
    for (const body of ['4200', '07', '8a01 01 07'])
      assert.throws(() => decodeMeta(sealedRecord(META_KEY, hex(body))), DamagedDataError)
  })

  it('a snapshot row that claims to be larger than any memory', async () => {
    const recorded = EXAMPLES.find(({ name }) => name === 'record: meta of the state')!.encode()
    const meta = decodeSnapshotMeta(recorded)
    const chunk = new Writer()
    chunk.uint(1, 1)
    const piece = chunk.begin(2)
    chunk.bytes(1, Buffer.from('r'))
    chunk.bytes(2, Buffer.from('v'))
    chunk.uint(3, 2 ** 52)
    chunk.end(piece)
    chunk.uint(3, 1)
    chunk.bool(4, true)
    const bytes = chained(chunk.finish(), meta)
    await assert.rejects(new StateBuilder(meta, nullDestination()).add(bytes), SnapshotError)
  })

  it('a five-byte compressed block that claims to hold 250 MB', () => {
    assert.throws(
      () => decompressSnappy(hex('80 e5 9a 77 00')),
      /implausible declared length of 250000000 bytes/,
    )
  })

  it('a file with a correct checksum but invalid JSON', () => {
    const line = '{"a":'
    const file = `${line}\ncrc32 ${crc32(line).toString(16).padStart(8, '0')}\n`
    assert.equal(decodeChecked(Buffer.from(file)), undefined)
  })
})
