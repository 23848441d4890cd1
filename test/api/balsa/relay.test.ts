import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import { Channel } from '../../../src/rpc/channel.ts'
import { DialedStream } from '../../../src/rpc/client-stream.ts'
import { status } from '../../../src/rpc/status.ts'
import type { IncomingStream, StreamStatus } from '../../../src/rpc/message-stream.ts'
import { PeerChannels } from '../../../src/requests/peer-channels.ts'
import { tooBusy } from '../../../src/replica/refusals.ts'
import type { Store } from '../../../src/replica/store.ts'
import { encodeCommand } from '../../../src/wire/log/command.ts'
import {
  decodeServerFrame,
  encodeClientFrame,
  encodeClientHello,
  type ClientRequest,
  type ServerFrame,
} from '../../../src/wire/exchange/frames.ts'
import { exchangeMethod } from '../../../src/wire/services.ts'
import { testServer } from '../../rpc/support.ts'
import { until } from '../../support/until.ts'
import { TestLog } from '../../requests/support/applied.ts'
import { CLUSTER, exchangesOf } from '../../requests/support/router.ts'

const MiB = 1024 * 1024
const closing: (() => void)[] = []

afterEach(() => {
  for (const close of closing.splice(0).reverse()) close()
})

interface TestNode {
  readonly address: string
  /** The number of streams opened to this node, and how many it has seen close. */
  readonly streams: { opened: number; over: number }
  stop(): void
}

/**
 * A node that responds to every read with 1 MiB, as leader or through the leader. The leader, n1, has only a peer
 * port.
 */
async function node(
  id: string,
  peers: ReadonlyMap<string, string>,
  applied = new TestLog(),
  isLagging = false,
): Promise<TestNode> {
  const value = Buffer.alloc(MiB)
  const key = Buffer.from('k')
  const entry = { key, value, version: 1, createRevision: 1, modRevision: 1, lease: 0n }
  const store: Pick<Store, 'read' | 'write'> = {
    read: (request) =>
      void setImmediate(() =>
        request.congested ? request.fail(tooBusy()) : request.succeed({ revision: 1, entries: [entry] }),
      ),
    write: (_command, request) =>
      request.succeed({ revision: 9, succeeded: true, current: undefined, session: 0 }),
  }
  const leader = { id: 'n1', clientAddress: '', term: 1 }
  const channels = new PeerChannels({ others: peers }, (address) => new Channel(address, {}))
  const service = exchangesOf({ id, store, applied, channels, isLagging, leader: () => leader })
  const counts = { opened: 0, over: 0 }
  const handle = (stream: IncomingStream): void => {
    counts.opened++
    const hear = stream.listen.bind(stream)
    stream.listen = (listener) =>
      hear({
        message: (bytes) => listener.message(bytes),
        left: (bytes) => listener.left?.(bytes),
        ended: () => listener.ended(),
        closed: (why) => {
          counts.over++
          listener.closed(why)
        },
      })
    if (id === leader.id) service.handleRelayed(stream)
    else service.handle(stream)
  }
  const forwarded = id === leader.id
  const server = testServer({ maxMessageBytes: 16 * MiB, windowBytes: MiB, forwarded })
  server.addStreamHandlers(new Map([[exchangeMethod.path, handle]]))
  const port = await server.listen('127.0.0.1', 0)
  const stop = (): void => {
    server.destroy()
    channels.close()
  }
  closing.push(stop)
  return { address: `127.0.0.1:${port}`, streams: counts, stop }
}

class TestClient {
  readonly frames: ServerFrame[] = []
  readonly ends: (StreamStatus | undefined)[] = []
  readonly stream: DialedStream
  #changed = (): void => {}

  constructor(address: string) {
    this.stream = new DialedStream(
      address,
      exchangeMethod.path,
      {},
      {
        message: (bytes) => {
          this.frames.push(decodeServerFrame(bytes))
          this.#changed()
        },
        closed: (why) => {
          this.ends.push(why)
          this.#changed()
        },
      },
    )
    closing.push(() => this.stream.abort())
    this.stream.send(encodeClientHello({ protocolMin: 1, protocolMax: 1, forward: true, clusterId: CLUSTER }))
  }

  read(...ids: number[]): void {
    const body = { type: 'read', keys: [Buffer.from('k')], consistency: 'linearizable', revision: 0 } as const
    this.stream.send(encodeClientFrame(ids.map((id): ClientRequest => ({ id, body }))))
  }

  put(id: number): void {
    const operation = { type: 'put', key: Buffer.from('k'), value: Buffer.from('v') } as const
    const command = encodeCommand({ session: 0, sequence: 0, firstUnacked: 0, operation })
    this.stream.send(encodeClientFrame([{ id, body: { type: 'command', command } }]))
  }

  get answered(): number[] {
    return this.frames.flatMap(({ responses }) => responses.map(({ id }) => id)).sort((a, b) => a - b)
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => (this.#changed = resolve))
  }
}

describe("a follower's client that requests forwarding", () => {
  async function cluster(): Promise<{ leader: TestNode; follower: TestNode }> {
    const leader = await node('n1', new Map())
    const follower = await node('n2', new Map([['n1', leader.address]]))
    return { leader, follower }
  }

  it("gets a write's response once this node has applied it, and all other responses in order", async () => {
    const leader = await node('n1', new Map(), new TestLog(7))
    const own = new TestLog(6)
    const follower = await node('n2', new Map([['n1', leader.address]]), own)
    const client = new TestClient(follower.address)
    client.read(1)
    await client.until(() => client.answered.length === 1)
    client.put(2)
    client.read(3)
    client.stream.end()
    await until('the answer of the leader', () => own.isAwaited)
    assert.deepEqual(client.answered, [1])
    own.apply(7)
    await client.until(() => client.ends.length > 0)
    assert.deepEqual([client.answered, client.ends], [[1, 2, 3], [undefined]])
  })

  it('gets the hello and all responses from the leader', async () => {
    const { leader, follower } = await cluster()
    const client = new TestClient(follower.address)
    client.read(1, 2, 3)
    client.stream.end()
    await client.until(() => client.ends.length > 0)
    assert.equal(client.frames[0]!.hello?.nodeId, 'n1')
    assert.deepEqual([client.answered, client.ends], [[1, 2, 3], [undefined]])
    await until('the end of the streams', () => leader.streams.over === 1 && follower.streams.over === 1)
  })

  it('is warned if this node would hold its writes, and can still read', async () => {
    const leader = await node('n1', new Map())
    for (const isLagging of [false, true]) {
      const follower = await node('n2', new Map([['n1', leader.address]]), new TestLog(), isLagging)
      const client = new TestClient(follower.address)
      client.read(1)
      await client.until(() => client.answered.length === 1)
      const { isStale = false, nodeId } = client.frames[0]!.hello!
      assert.deepEqual([nodeId, isStale], ['n1', isLagging])
    }
  })

  it('is notified when the leader is lost', async () => {
    const { leader, follower } = await cluster()
    const client = new TestClient(follower.address)
    await client.until(() => client.frames.length > 0)
    leader.stop()
    await client.until(() => client.ends.length > 0)
    const [why] = client.ends
    assert.equal(why?.code, status.UNAVAILABLE)
    assert.match(why.details, /^the stream to the leader broke: /)
    await until('the end of the streams', () => follower.streams.over === 1)
  })

  it('is notified if the leader is unreachable', async () => {
    const { leader, follower } = await cluster()
    leader.stop()
    const client = new TestClient(follower.address)
    await client.until(() => client.ends.length > 0)
    assert.match(client.ends[0]!.details, /^the stream to the leader broke: .*ECONNREFUSED/)
  })

  it('can disconnect at any time, and the leader is notified', async () => {
    const { leader, follower } = await cluster()
    for (let turns = 0; turns < 30; turns += 3) {
      const client = new TestClient(follower.address)
      client.read(1)
      for (let turn = 0; turn < turns; turn++) await new Promise(setImmediate)
      client.stream.abort()
    }
    const witness = new TestClient(follower.address)
    witness.read(1)
    witness.stream.end()
    await witness.until(() => witness.ends.length > 0)
    assert.deepEqual(witness.ends, [undefined])
    assert.ok(leader.streams.opened > 1)
    for (const { streams } of [leader, follower])
      await until('the end of the streams', () => streams.over === streams.opened)
  })

  it('is not sent responses faster than it reads them', async () => {
    const { follower } = await cluster()
    const client = new TestClient(follower.address)
    await client.until(() => client.frames.length > 0)
    client.stream.pause()
    const ids = Array.from({ length: 60 }, (_, i) => i + 1)
    for (const id of ids) {
      client.read(id)
      await new Promise(setImmediate)
    }
    // The leader buffers 16 MiB per stream and refuses anything beyond that. The relaying follower buffers almost
    // nothing.
    client.stream.resume()
    await client.until(() => client.answered.length === ids.length)
    assert.deepEqual(client.answered, ids)
    const refused = client.frames.flatMap(({ responses }) =>
      responses.filter(({ body }) => body.type === 'error'),
    )
    assert.ok(refused.length > 0 && refused.length < 50, `${refused.length} refused`)
  })

  it('does not block other clients while it is not reading', async () => {
    const { follower } = await cluster()
    const slow = new TestClient(follower.address)
    await slow.until(() => slow.frames.length > 0)
    slow.stream.pause()
    for (let id = 1; id <= 60; id++) {
      slow.read(id)
      await new Promise(setImmediate)
    }
    const quick = new TestClient(follower.address)
    for (let id = 1; id <= 5; id++) {
      quick.read(id)
      await quick.until(() => quick.answered.length === id)
    }
    const bodies = quick.frames.flatMap(({ responses }) => responses.map(({ body }) => body.type))
    assert.deepEqual(bodies, Array(5).fill('read'))
  })
})
