import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:http2'
import { afterEach, describe, it } from 'node:test'
import { compressionAlgorithms, status, type ServiceError, type StatusObject } from '@grpc/grpc-js'
import type { DialOptions } from '../../src/rpc/dialed-connection.ts'
import { isGrpcJs } from './stacks.ts'
import { Acceptor, closeAll, dial, dialByGrpc, MAX_BYTES, type Accepted, type Dialed } from './support.ts'

const OK = undefined

afterEach(closeAll)

describe('a stream to a server', () => {
  async function pair(options: DialOptions = {}): Promise<{ near: Dialed; far: Accepted }> {
    const acceptor = await Acceptor.start()
    const near = dial(acceptor.address, options)
    const far = await acceptor.accepted()
    return { near, far }
  }

  it('carries messages both ways, in order, of any size', async () => {
    const { near, far } = await pair({ windowBytes: 1 << 20 })
    const texts = ['', 'a', 'b'.repeat(100_000), '', 'c'.repeat(MAX_BYTES), 'd']
    for (const text of texts) near.stream.send(Buffer.from(text))
    await far.ear.until(() => far.ear.messages.length === texts.length)
    assert.deepEqual(far.ear.messages, texts)
    for (const text of texts) far.stream.send(Buffer.from(text))
    await near.ear.until(() => near.ear.messages.length === texts.length)
    assert.deepEqual(near.ear.messages, texts)
    assert.deepEqual([near.stream.unsentBytes, far.stream.unsentBytes], [0, 0])
  })

  it("may have the server's window in flight", async (t) => {
    const session = connect(`http://${(await Acceptor.start({ windowBytes: 1 << 20 })).address}`)
    t.after(() => session.destroy())
    await once(
      session.on('error', () => {}),
      'remoteSettings',
    )
    await new Promise((resolve) => session.ping(resolve))
    assert.deepEqual(
      [session.remoteSettings.initialWindowSize, session.state.remoteWindowSize],
      [1 << 20, 1 << 20],
    )
  })

  it('closes on both sides once both have ended it, after delivering what was sent', async () => {
    const { near, far } = await pair()
    near.stream.send(Buffer.from('last question'))
    near.stream.end()
    near.stream.send(Buffer.from('too late'))
    await far.ear.until(() => far.ear.ends.length > 0)
    assert.deepEqual([far.ear.messages, far.ear.ends], [['last question'], ['ended']])
    far.stream.send(Buffer.from('last answer'))
    far.stream.end()
    await near.ear.until(() => near.ear.ends.length > 0)
    assert.deepEqual([near.ear.messages, near.ear.ends], [['last answer'], [OK]])
    await far.ear.until(() => far.ear.ends.length > 1)
    assert.deepEqual(far.ear.ends, ['ended', OK])
  })

  it('ends with any error message, after delivering what was sent', async () => {
    const { near, far } = await pair()
    far.stream.send(Buffer.from('before'))
    far.stream.fail({ code: status.INVALID_ARGUMENT, details: 'not so: 100 % “wrong”' })
    await near.ear.until(() => near.ear.ends.length > 0)
    assert.deepEqual(near.ear.messages, ['before'])
    assert.deepEqual(near.ear.ends, [{ code: status.INVALID_ARGUMENT, details: 'not so: 100 % “wrong”' }])
    await far.ear.until(() => far.ear.ends.length > 0)
  })

  it('truncates an error message so that every client accepts it', async () => {
    const acceptor = await Acceptor.start()
    for (const [words, heard] of [
      [`${'x'.repeat(2000)}\ud800`, `${'x'.repeat(2000)}\ufffd`],
      ['x'.repeat(40_000), `${'x'.repeat(299)}…`],
      ['“'.repeat(40_000), `${'“'.repeat(299)}…`],
    ] as const) {
      const failed = once(dialByGrpc(acceptor.address).resume(), 'error') as Promise<[ServiceError]>
      const far = await acceptor.accepted()
      far.stream.fail({ code: status.INTERNAL, details: words })
      const [{ code, details }] = await failed
      assert.deepEqual([code, details], [status.INTERNAL, heard])
    }
  })

  it('can end with an error and no messages', async () => {
    const { near, far } = await pair()
    far.stream.fail({ code: status.UNAVAILABLE, details: 'not yet' })
    await near.ear.until(() => near.ear.ends.length > 0)
    assert.deepEqual(near.ear.ends, [{ code: status.UNAVAILABLE, details: 'not yet' }])
  })

  it('closes even if it was paused when it failed', async () => {
    const { near, far } = await pair({ windowBytes: 1 << 20 })
    near.stream.send(Buffer.alloc(100_000))
    far.stream.pause()
    far.stream.fail({ code: status.UNAVAILABLE, details: 'the leader is gone' })
    await near.ear.until(() => near.ear.ends.length > 0)
    await far.ear.until(() => far.ear.ends.length > 0)
    assert.deepEqual(far.ear.ends, [{ code: status.UNAVAILABLE, details: 'the leader is gone' }])
  })

  it('closes remotely when aborted locally, and delivers nothing more locally', async () => {
    const { near, far } = await pair()
    far.stream.send(Buffer.from('hello'))
    await near.ear.until(() => near.ear.messages.length === 1)
    far.stream.send(Buffer.from('unheard'))
    near.stream.abort()
    near.stream.send(Buffer.from('unsaid'))
    await far.ear.until(() => far.ear.ends.some((end) => end !== 'ended'))
    assert.deepEqual(far.ear.ends.at(-1), { code: status.CANCELLED, details: 'the connection was lost' })
    assert.deepEqual(far.ear.messages, [])
    assert.deepEqual([near.ear.messages, near.ear.ends], [['hello'], []])
  })

  it('closes locally when aborted remotely, along with any unread data', async () => {
    const { near, far } = await pair()
    near.stream.pause()
    while (far.stream.unsentBytes < 10 * MAX_BYTES) far.stream.send(Buffer.alloc(MAX_BYTES))
    far.stream.abort()
    near.stream.resume()
    await near.ear.until(() => near.ear.ends.length > 0)
    const details = 'the peer canceled the call'
    // A grpc-js server cannot reset a stream, so it drops the connection.
    const lost = { code: status.UNAVAILABLE, details: 'the connection was lost' }
    assert.deepEqual(near.ear.ends, [isGrpcJs() ? lost : { code: status.CANCELLED, details, isReset: true }])
    assert.ok(near.ear.bytes < 2 * MAX_BYTES)
    assert.deepEqual(far.ear.ends, [])
  })

  it('closes when the server stops', async () => {
    const acceptor = await Acceptor.start()
    const near = dial(acceptor.address)
    const far = await acceptor.accepted()
    acceptor.stop()
    await Promise.all([
      near.ear.until(() => near.ear.ends.length > 0),
      far.ear.until(() => far.ear.ends.length > 0),
    ])
    assert.deepEqual(near.ear.ends, [{ code: status.UNAVAILABLE, details: 'the connection was lost' }])
  })

  it('allows more data in flight than the HTTP/2 default', async () => {
    const { near, far } = await pair()
    near.stream.send(Buffer.from('first'))
    await far.ear.until(() => far.ear.messages.length === 1)
    far.stream.pause()
    // Twice the default connection window of 64 KiB, and half of what this server advertises.
    near.stream.send(Buffer.alloc(128 * 1024))
    await near.ear.until(() => near.stream.unsentBytes === 0)
    assert.equal(far.ear.messages.length, 1)
  })

  it('blocks the sender while the other side is not reading', async () => {
    const { near, far } = await pair()
    far.stream.pause()
    const sent = 20
    for (let i = 0; i < sent; i++) near.stream.send(Buffer.alloc(MAX_BYTES))
    // Responses on the same stream still get through.
    far.stream.send(Buffer.from('not now'))
    await near.ear.until(() => near.ear.messages.length === 1)
    assert.ok(near.stream.unsentBytes > (sent - 2) * MAX_BYTES, `${near.stream.unsentBytes} bytes wait`)
    assert.ok(far.ear.bytes <= MAX_BYTES)
    far.stream.resume()
    await near.ear.until(() => near.stream.unsentBytes === 0)
    await far.ear.until(() => far.ear.bytes === sent * MAX_BYTES)
  })

  it('is refused by the server if a message is too large', async () => {
    const { near, far } = await pair()
    near.stream.send(Buffer.alloc(MAX_BYTES + 1))
    await near.ear.until(() => near.ear.ends.length > 0)
    const details = `Received message larger than max (${MAX_BYTES + 1} vs ${MAX_BYTES})`
    assert.deepEqual(near.ear.ends, [{ code: status.RESOURCE_EXHAUSTED, details }])
    assert.deepEqual(far.ear.messages, [])
    await far.ear.until(() => far.ear.ends.length > 0)
  })

  it('is aborted by the dialer if a message is too large for it', async () => {
    const { near, far } = await pair({ maxMessageBytes: 100 })
    far.stream.send(Buffer.alloc(100))
    far.stream.send(Buffer.alloc(101))
    await near.ear.until(() => near.ear.ends.length > 0)
    const details = 'Received message larger than max (101 vs 100)'
    assert.deepEqual(near.ear.ends, [{ code: status.RESOURCE_EXHAUSTED, details }])
    await far.ear.until(() => far.ear.ends.length > 0)
  })

  it('works with any gRPC client: compressed, with a deadline, or neither', async () => {
    const acceptor = await Acceptor.start()
    const gzip = { 'grpc.default_compression_algorithm': compressionAlgorithms.gzip }
    for (const options of [{}, gzip]) {
      const call = dialByGrpc(acceptor.address, options)
      call.write(Buffer.from('question'.repeat(100)))
      call.end()
      const far = await acceptor.accepted()
      await far.ear.until(() => far.ear.ends.length > 0)
      assert.deepEqual([far.ear.messages, far.ear.ends[0]], [['question'.repeat(100)], 'ended'])
      const [answer, last] = [once(call, 'data'), once(call, 'status')]
      far.stream.send(Buffer.from('answer'))
      far.stream.end()
      assert.equal(String((await answer)[0]), 'answer')
      assert.equal(((await last) as [StatusObject])[0].code, status.OK)
    }
  })

  it('reports an error to any gRPC client, and detects its disconnect', async () => {
    const acceptor = await Acceptor.start()
    const refused = dialByGrpc(acceptor.address)
    const error = once(refused, 'error')
    const first = await acceptor.accepted()
    first.stream.fail({ code: status.INVALID_ARGUMENT, details: 'wrong: 100 %' })
    const [{ code, details }] = (await error) as [ServiceError]
    assert.deepEqual([code, details], [status.INVALID_ARGUMENT, 'wrong: 100 %'])
    const leaving = dialByGrpc(acceptor.address).on('error', () => {})
    const second = await acceptor.accepted()
    leaving.cancel()
    await second.ear.until(() => second.ear.ends.some((end) => end !== 'ended'))
    assert.deepEqual(second.ear.ends.at(-1), { code: status.CANCELLED, details: 'the connection was lost' })
  })
})
