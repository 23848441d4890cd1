import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { systemClock } from '../../src/clock.ts'
import { NodeBacklog } from '../../src/rpc/backlog.ts'
import type { IncomingStream } from '../../src/rpc/message-stream.ts'
import { OpenConnections } from '../../src/rpc/open-connections.ts'
import type { UnaryCall } from '../../src/rpc/unary-call.ts'
import { exchangeMethod, kvMethods } from '../../src/wire/services.ts'
import { Echo, echoService } from '../../test/rpc/echo-service.ts'
import { testServer } from '../../test/rpc/support.ts'
import { until } from '../../test/support/until.ts'
import { Dice } from '../sim/engine/dice.ts'
import { cut, Speaker } from './conversation.ts'

const PATHS = [
  ...[kvMethods.Put.path, exchangeMethod.path, '/no/method'],
  ...Object.values(echoService).map(({ path }) => path),
]

/** How long the server may take to close a connection after its client has ended it. */
const PATIENCE_MS = 10_000

/** A listening gRPC server that receives arbitrary input. */
export class Served {
  readonly #backlog = new NodeBacklog()
  readonly #connections = new OpenConnections(
    { most: 100, spare: 10, refusal: 'full' },
    { clock: systemClock(), logger: { warn: () => {} } },
  )
  readonly #server = testServer({ backlog: this.#backlog, connections: this.#connections })
  #port = 0

  /** Starts listening. */
  static async start(): Promise<Served> {
    const served = new Served()
    served.#server.answerCalls(new Map([[kvMethods.Put.path, answer]]))
    served.#server.answerStreams(new Map([[exchangeMethod.path, echo]]))
    served.#server.addService(echoService, new Echo().methods)
    served.#port = await served.#server.listen('127.0.0.1', 0)
    return served
  }

  stop(): void {
    this.#server.destroy()
  }

  /** Sends it a seed's conversation. Throws if it does not close the connection, or leaks any of its state. */
  async hear(seed: number): Promise<void> {
    const dice = new Dice(seed)
    const { bytes } = new Speaker(dice, 'client', PATHS).speak()
    const socket = connect(this.#port, '127.0.0.1')
    socket.on('error', () => {})
    socket.resume()
    const closed = new Promise((resolve) => socket.once('close', resolve))
    const pieces = dice.chance(0.5) ? [bytes] : cut(bytes, dice).slice(0, 50)
    for (const piece of pieces) {
      socket.write(piece)
      await new Promise(setImmediate)
    }
    if (dice.chance(0.2)) socket.destroy()
    else socket.end()
    const stuck = setTimeout(PATIENCE_MS, 'stuck', { ref: false })
    assert.notEqual(await Promise.race([closed, stuck]), 'stuck', 'the connection stays open')
    await until('all connections to close', () => this.#connections.count === 0, {
      patienceMs: PATIENCE_MS,
    })
    assert.equal(this.#backlog.bytes, 0, 'leaked bytes')
  }
}

function answer(call: UnaryCall): void {
  if (call.request.length === 1) call.whenCancelled(() => call.answer(call.request))
  else if (call.request.length === 5) setImmediate(() => call.answer(Buffer.alloc(100_000)))
  else call.answer(call.request)
}

function echo(stream: IncomingStream): void {
  stream.hear({
    message(bytes) {
      if (bytes.length === 5) stream.pause()
      if (bytes.length === 5) setImmediate(() => stream.resume())
      if (bytes.length === 1) stream.fail({ code: 3, details: 'too short' })
      else stream.send(bytes)
    },
    ended: () => stream.end(),
    closed: () => {},
  })
}
