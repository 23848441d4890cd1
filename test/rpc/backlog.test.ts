import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Backlog, NodeBacklog } from '../../src/rpc/backlog.ts'
import { FrameType, Setting } from '../../src/rpc/http2/frames.ts'
import { Accepted, frame, GREETING, REQUEST, settings, turn, uint32 } from './http2/support.ts'

const MiB = 1024 * 1024

describe('unread responses', () => {
  it('count against their client, up to 16 MiB for reads and 64 MiB in total', () => {
    const client = new Backlog(new NodeBacklog())
    const seen = [16 * MiB, 1, 48 * MiB - 1, 1].map((bytes) => {
      client.add(bytes)
      return [client.isCongested, client.isFull]
    })
    assert.deepEqual(seen, [
      [false, false],
      [true, false],
      [true, false],
      [true, true],
    ])
    client.add(-64 * MiB)
    assert.deepEqual([client.isCongested, client.isFull], [false, false])
  })

  it('do not cost a client its connection while it makes progress', () => {
    let now = 0
    const client = new Backlog(new NodeBacklog(256 * MiB, { now: () => now }))
    client.add(100 * MiB)
    client.add(-MiB)
    assert.equal(client.isFull, false)
    now = 11_000
    client.add(-1000)
    assert.equal(client.isFull, true)
  })

  it('trigger a notification once much of the backlog has drained, not on every send', () => {
    const client = new Backlog(new NodeBacklog())
    const left: number[] = []
    let bytes = 0
    client.streams.add({ backlogDrained: () => void left.push(bytes / MiB) })
    for (const change of [17, -1, -1, -8, -1, -4, -1, -1, 17, -17]) {
      bytes += change * MiB
      client.add(change * MiB)
    }
    assert.deepEqual(left, [7, 1, 0])
  })

  it('count toward a node-wide total, which penalizes only clients with a large backlog', () => {
    const node = new NodeBacklog()
    const many = Array.from({ length: 33 }, () => new Backlog(node))
    const [modest, late] = [new Backlog(node), new Backlog(node)]
    modest.add(MiB)
    late.add(MiB + 1)
    for (const one of many.slice(0, 16)) one.add(15.5 * MiB)
    assert.deepEqual([late.isCongested, modest.isCongested], [false, false])
    many[16]!.add(8 * MiB)
    assert.deepEqual([late.isCongested, late.isFull, modest.isCongested], [true, false, false])
    for (const one of many.slice(16)) one.add(15.5 * MiB)
    assert.deepEqual([late.isFull, modest.isFull, modest.isCongested], [true, false, false])
  })

  it('are dropped, oldest first, if many clients leave one each', async () => {
    const node = new NodeBacklog(MiB)
    const servers = Array.from({ length: 10 }, () => stalledServer(node, MiB))
    for (const server of servers) server.receive(frame(FrameType.Headers, 4, 1, REQUEST))
    await turn()
    assert.equal(Math.round(node.bytes / MiB), 2)
    for (const server of servers.slice(-2)) server.connection.destroy()
    assert.equal(node.bytes, 0)
  })

  /** A server that responds to each request with `bytes`, on a connection whose flow-control windows are closed. */
  function stalledServer(node: NodeBacklog, bytes: number): Accepted {
    const backlog = new Backlog(node)
    const accepted = new Accepted({ backlog }, ({ stream }) => {
      stream.headers(REQUEST, false)
      stream.data(new Uint8Array(5), new Uint8Array(bytes))
      stream.headers(REQUEST, true)
      backlog.hold(stream)
    })
    accepted.receive(GREETING, frame(FrameType.Settings, 0, 0, settings([Setting.InitialWindowSize, 0])))
    return accepted
  }

  it('are counted with their overhead until they are sent or abandoned', async () => {
    const node = new NodeBacklog()
    const [one, other] = [stalledServer(node, 1000), stalledServer(node, 100_000)]
    for (const id of [1, 3, 5]) {
      one.receive(frame(FrameType.Headers, 4, id, REQUEST))
      other.receive(frame(FrameType.Headers, 4, id, REQUEST))
    }
    await turn()
    const waits = (bytes: number, answers: number): boolean =>
      node.bytes >= bytes + 2 * 256 * answers && node.bytes < bytes + 1000 * answers
    assert.ok(waits(303_000, 6), `${node.bytes} bytes`)
    one.receive(frame(FrameType.RstStream, 0, 3, uint32(8)))
    assert.ok(waits(302_000, 5), `${node.bytes} bytes`)
    other.receive(frame(FrameType.WindowUpdate, 0, 1, uint32(50_000)))
    await turn()
    assert.ok(waits(252_000, 5), `${node.bytes} bytes`)
    other.receive(frame(FrameType.WindowUpdate, 0, 1, uint32(50_005)))
    other.receive(frame(FrameType.WindowUpdate, 0, 0, uint32(50_005)))
    await turn()
    assert.ok(waits(202_000, 4), `${node.bytes} bytes`)
    other.connection.destroy()
    assert.ok(waits(2000, 2), `${node.bytes} bytes`)
    one.connection.destroy()
    assert.equal(node.bytes, 0)
  })
})
