import assert from 'node:assert/strict'
import { PassThrough } from 'node:stream'
import { describe, it } from 'node:test'
import { Turns } from '../../src/rpc/turns.ts'
import { ManualClock } from '../support/manual-clock.ts'

describe("the turns of a port's connections", () => {
  it('run work immediately while there is time, then yield to the event loop and light connections', async () => {
    const clock = new ManualClock()
    const turns = new Turns(clock)
    const log: string[] = []
    const work = (name: string, ms: number) => () => {
      clock.spend(ms)
      log.push(name)
    }
    clock.soon(() => log.push('heartbeat'))
    for (let i = 1; i <= 6; i++) turns.run('heavy', work(`h${i}`, 2))
    turns.run('light', work('light', 0.1))
    assert.deepEqual(log, ['h1', 'h2'])
    await clock.settle()
    assert.deepEqual(log.splice(0), ['h1', 'h2', 'heartbeat', 'h3', 'light', 'h4', 'h5', 'h6'])
    turns.run('heavy', work('later', 0))
    assert.deepEqual(log, ['later'])
  })

  it("deliver a socket's bytes in order, and pause it while many are queued", async () => {
    const clock = new ManualClock()
    const socket = new PassThrough().resume()
    const received: Buffer[] = []
    const read = new Turns(clock).reader(socket, (piece) => {
      clock.spend(5)
      received.push(piece)
    })
    const sent = [0, 1].map((n) => Buffer.from(Array.from({ length: 60_000 }, (_, i) => (i + n) % 251)))
    for (const bytes of sent) read(bytes)
    assert.deepEqual([received.length, socket.isPaused()], [1, true])
    await clock.settle()
    assert.equal(Buffer.compare(Buffer.concat(received), Buffer.concat(sent)), 0)
    assert.equal(socket.isPaused(), false)
  })
})
