import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { LeaderHint } from '../../../src/common/errors.ts'
import type { IncomingListener, IncomingStream } from '../../../src/rpc/message-stream.ts'
import type { PendingRead } from '../../../src/replica/pending.ts'
import { decodeServerFrame, encodeClientFrame, encodeClientHello } from '../../../src/wire/exchange/frames.ts'
import { CLUSTER, exchangesOf } from '../../requests/support/router.ts'
import { ManualClock } from '../../support/manual-clock.ts'

/** A client that reads nothing if it is `full`. */
class Client implements IncomingStream {
  readonly actions: string[] = []
  readonly frames: Uint8Array[] = []
  readonly unsentBytes = 0
  readonly congested: boolean
  readonly full: boolean
  listener!: IncomingListener

  constructor(full = false) {
    this.congested = full
    this.full = full
  }

  listen = (listener: IncomingListener): void => void (this.listener = listener)
  send = (frame: Uint8Array): void => {
    this.actions.push('send')
    this.frames.push(frame)
  }
  end = (): void => void this.actions.push('end')
  fail = (): void => void this.actions.push('fail')
  abort = (): void => void this.actions.push('abort')
  pause = (): void => assert.fail('not here')
  resume = (): void => assert.fail('not here')
}

describe('the Exchange service', () => {
  const hello = encodeClientHello({ protocolMin: 1, protocolMax: 1, forward: false, clusterId: CLUSTER })

  it('drops a client that reads nothing, and retains nothing for it', () => {
    const service = exchangesOf({})
    const [reader, idler] = [new Client(), new Client(true)]
    for (const client of [reader, idler]) {
      service.handle(client)
      client.listener.message(hello)
    }
    service.close()
    assert.deepEqual([reader.actions, idler.actions], [['send', 'end'], ['abort']])
  })

  it("lists its cluster's ancestors", () => {
    const ancestors = Array.from({ length: 3 }, (_, i) => Buffer.from([i]))
    const client = new Client()
    exchangesOf({ ancestors }).handle(client)
    client.listener.message(hello)
    const named = decodeServerFrame(client.frames[0]!).hello!.ancestors
    assert.deepEqual(
      named.map((id) => Buffer.from(id)),
      ancestors,
    )
  })

  describe('with a waiting client', () => {
    const read = {
      type: 'read',
      keys: [Buffer.from('k')],
      consistency: 'linearizable',
      revision: 0,
    } as const

    function serving(leader: () => LeaderHint | undefined = () => undefined) {
      const clock = new ManualClock()
      const replies: PendingRead[] = []
      const service = exchangesOf({ clock, leader, store: { read: (request) => void replies.push(request) } })
      const client = new Client()
      service.handle(client)
      client.listener.message(hello)
      client.frames.length = 0
      return { service, client, clock, replies }
    }

    it('sends keepalives only while a response is pending', async () => {
      const { client, clock, replies } = serving()
      client.listener.message(encodeClientFrame([{ id: 1, body: read }]))
      await clock.advance(1000)
      assert.equal(client.frames.length, 6)
      assert.ok(client.frames.every(({ length }) => length === 0))
      replies[0]!.succeed({ revision: 1, entries: [undefined] })
      await clock.advance(1000)
      assert.equal(client.frames.length, 7)
      assert.equal(clock.timerCount, 0)
    })

    it('sends keepalives while a long request arrives in chunks', async () => {
      const { client, clock } = serving()
      for (let piece = 0; piece < 10; piece++) {
        client.listener.arriving?.()
        await clock.advance(100)
      }
      assert.ok(client.frames.length >= 5, `${client.frames.length} signs of life in a second`)
      await clock.advance(300)
      const { length } = client.frames
      await clock.advance(1000)
      assert.equal(client.frames.length, length, 'nothing comes in any more')
    })

    it('sends nothing once the client has disconnected', async () => {
      const { client, clock } = serving()
      client.listener.message(encodeClientFrame([{ id: 1, body: read }]))
      client.listener.closed(undefined)
      await clock.advance(1000)
      assert.equal(client.frames.length, 0)
    })

    it('announces a leader change, even without a request', () => {
      const leaders: LeaderHint[] = []
      const { service, client } = serving(() => leaders[0])
      leaders.push({ id: 'n2', clientAddress: 'b:1', term: 7 })
      service.clusterChanged()
      assert.deepEqual(decodeServerFrame(client.frames[0]!).hello?.leader, leaders[0])
    })
  })
})
