import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import * as fc from 'fast-check'
import { EntryKind } from '../../src/raft/types.ts'
import { concatParts } from '../../src/rpc/message-framing.ts'
import { Writer } from '../../src/wire/encoding/protobuf.ts'
import { SHARED_BYTES, sliceParts, VectorWriter } from '../../src/wire/encoding/vector-writer.ts'
import {
  clientFrameParts,
  encodeClientFrame,
  readFrameParts,
  ServerFrameWriter,
} from '../../src/wire/exchange/frames.ts'
import { EncodedEntries, readResultSize } from '../../src/wire/keys/reads.ts'
import { concatEntries, sealEntries } from '../../src/wire/log/entry.ts'
import { decodePeerFrame, encodeVectoredFrame } from '../../src/wire/peers/message.ts'

const value = fc
  .tuple(fc.constantFrom(0, 1, 126, SHARED_BYTES - 1, SHARED_BYTES, 16_381, 70_000), fc.nat())
  .map(([length, fill]) => Buffer.alloc(length, `${fill},`))
const VALUE_LISTS = await fc.sample(fc.array(value, { minLength: 1, maxLength: 5 }), { seed: 1, numRuns: 40 })

function assertShares(parts: readonly Uint8Array[], values: readonly Uint8Array[]): void {
  for (const each of values) assert.equal(parts.includes(each), each.length >= SHARED_BYTES)
}

describe('vectored messages', () => {
  it('have the bytes that a Writer writes, however they are nested', async () => {
    const scripts = fc.array(fc.oneof(value, fc.constantFrom('begin' as const, 'end' as const)), {
      minLength: 6,
    })
    for (const steps of await fc.sample(scripts, { seed: 1, numRuns: 200 })) {
      const [plain, vectored] = [new Writer(0), new VectorWriter(0)]
      for (const writer of [plain, vectored]) {
        const starts: number[] = []
        for (const step of steps) {
          if (step === 'begin') starts.push(writer.begin(1))
          else if (step !== 'end') writer.raw(step)
          else if (starts.length > 0) writer.end(starts.pop()!)
        }
        for (const start of starts.reverse()) writer.end(start)
      }
      assert.equal(vectored.length, plain.length)
      assert.ok(vectored.finish().equals(plain.finish()))
      assert.ok(Buffer.concat(sliceParts(vectored.parts(), 3, 9000)).equals(plain.finish().subarray(3, 9000)))
      assertShares(
        vectored.parts(),
        steps.filter((step) => typeof step !== 'string'),
      )
    }
  })

  it('carry forwarded commands', () => {
    for (const values of VALUE_LISTS) {
      const requests = values.map((command, id) => ({ id, body: { type: 'command' as const, command } }))
      const parts = clientFrameParts(requests)
      assert.ok(Buffer.concat(parts).equals(encodeClientFrame(requests)))
      assertShares(parts, values)
    }
  })

  it('carry read responses', () => {
    const metadata = { key: Buffer.from('k'), createRevision: 1, modRevision: 2, version: 3, lease: 4n }
    for (const [id, values] of VALUE_LISTS.entries()) {
      const found = values.map((each) => ({ ...metadata, value: each }))
      const encoded = new EncodedEntries(Infinity)
      for (const entry of found) encoded.addEntry(entry, false)
      for (const entries of [found, encoded]) {
        const size = readResultSize(7, entries, undefined)
        const plain = new ServerFrameWriter()
        plain.read(id, 7, entries, undefined, size)
        assert.ok(Buffer.concat(readFrameParts(id, { revision: 7, entries }, size)).equals(plain.take()))
      }
    }
  })

  it('carry log entries', () => {
    const envelope = { from: 'a', to: 'b', term: 1, leaderCommit: 1 }
    const previous = { prevLogIndex: 1, prevLogTerm: 1, prevChecksum: 9 }
    for (const values of VALUE_LISTS) {
      const proposals = values.map((data) => ({ kind: EntryKind.Command, data }))
      const entries = sealEntries({ index: 1, term: 1, checksum: 9 }, 1, proposals)
      const append = { type: 'append' as const, ...envelope, ...previous, entries }
      const { messages } = decodePeerFrame(concatParts(encodeVectoredFrame([append, append], 5)))
      assert.equal(messages.length, 2)
      for (const message of messages) {
        assert.ok(message.type === 'append')
        assert.equal(Buffer.compare(concatEntries(message.entries), concatEntries(entries)), 0)
      }
    }
  })
})
