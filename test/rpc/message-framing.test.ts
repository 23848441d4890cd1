import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { grpcFrame as framed } from '../../bench/etcd/h2load.ts'
import { MessageReader } from '../../src/rpc/message-framing.ts'

/** Reads chunks and records the resulting messages. */
class Recorder {
  readonly messages: Buffer[] = []
  readonly tooLong: number[] = []
  readonly reader: MessageReader

  constructor(maxBytes = 1000) {
    this.reader = new MessageReader(maxBytes, {
      take: (message) => void this.messages.push(message),
      tooLarge: (length) => void this.tooLong.push(length),
    })
  }

  read(...pieces: Buffer[]): void {
    for (const piece of pieces) this.reader.read(piece, 0, piece.length)
  }
}

describe('gRPC-framed messages', () => {
  it('are reassembled from chunks split at any position', () => {
    const messages = ['one', '', 'three', '', 'x'.repeat(300)].map((text) => Buffer.from(text))
    const bytes = Buffer.concat(messages.map(framed))
    for (let size = 1; size <= bytes.length; size++) {
      const heard = new Recorder()
      for (let at = 0; at < bytes.length; at += size) heard.read(bytes.subarray(at, at + size))
      assert.deepEqual(heard.messages, messages, `in pieces of ${size}`)
      assert.equal(heard.reader.isPartial, false)
    }
  })

  it('own their memory, so retaining one does not retain adjacent data', () => {
    const heard = new Recorder()
    const bytes = Buffer.concat([framed(Buffer.from('first')), framed(Buffer.from('second'))])
    heard.read(bytes)
    bytes.fill(0)
    assert.deepEqual(heard.messages.map(String), ['first', 'second'])
  })

  it('are rejected by length alone if too large, and nothing after them is delivered', () => {
    const heard = new Recorder(10)
    heard.read(framed(Buffer.alloc(10)), framed(Buffer.alloc(11)).subarray(0, 5), framed(Buffer.alloc(1)))
    assert.equal(heard.messages.length, 1)
    assert.deepEqual(heard.tooLong, [11])
  })

  it('grow to at most eight times what has arrived, with few copies', (t) => {
    const allocations = [t.mock.method(Buffer, 'allocUnsafe'), t.mock.method(Buffer, 'allocUnsafeSlow')]
    const sizes = (): number[] =>
      allocations.flatMap(({ mock }) => mock.calls.map((call) => call.arguments[0]))
    for (const length of [16_384, 16_385, 131_072, 131_073, 1_048_577]) {
      const message = Buffer.alloc(length, 'seven..')
      const bytes = framed(message)
      const heard = new Recorder(length)
      for (const { mock } of allocations) mock.resetCalls()
      for (let at = 0; at < bytes.length; at += 999) {
        heard.read(bytes.subarray(at, at + 999))
        assert.ok(Math.max(...sizes()) <= Math.max(16_384, 8 * (at + 999)))
      }
      assert.ok(sizes().reduce((sum, size) => sum + size) < 1.15 * length)
      assert.deepEqual(heard.messages, [message])
      assert.equal(heard.messages[0]!.buffer.byteLength, length)
    }
  })

  it('allocate memory as data arrives, not by their declared length', () => {
    const MiB = 1024 * 1024
    const before = process.memoryUsage().arrayBuffers
    const readers = Array.from({ length: 100 }, () => new Recorder(100 * MiB))
    for (const heard of readers) heard.read(framed(Buffer.alloc(0)), Buffer.of(0, 0x06, 0, 0, 0, 1))
    assert.ok(process.memoryUsage().arrayBuffers - before < 20 * MiB)
    const long = Buffer.alloc(MiB + 1, 'long ')
    const heard = new Recorder(2 * MiB)
    const bytes = framed(long)
    for (let at = 0; at < bytes.length; at += 50_000) heard.read(bytes.subarray(at, at + 50_000))
    assert.ok(heard.messages[0]!.equals(long))
  })
})
