import assert from 'node:assert/strict'
import { connect } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { systemClock } from '../../src/common/clock.ts'
import { NodeBacklog } from '../../src/rpc/backlog.ts'
import type { IncomingStream } from '../../src/rpc/message-stream.ts'
import { OpenConnections } from '../../src/rpc/open-connections.ts'
import type { UnaryCall } from '../../src/rpc/unary-call.ts'
import { exchangeMethod, kvMethods } from '../../src/wire/services.ts'
import { Echo, echoService } from '../../test/rpc/echo-service.ts'
import { testServer } from '../../test/rpc/support.ts'
import { until } from '../../test/support/until.ts'
import { Rng } from '../sim/engine/rng.ts'
import { splitRandomly, ConversationGenerator } from './conversation.ts'

const PATHS = [
  ...[kvMethods.Put.path, exchangeMethod.path, '/no/method'],
  ...Object.values(echoService).map(({ path }) => path),
]

/** How long the server may take to close a connection after its client has ended it. */
const CLOSE_TIMEOUT_MS = 10_000

/** A listening gRPC server that receives arbitrary input. */
export class FuzzServer {
  readonly #backlog = new NodeBacklog()
  readonly #connections = new OpenConnections(
    { max: 100, spare: 10, refusal: 'full' },
    { clock: systemClock(), logger: { warn: () => {} } },
  )
  readonly #server = testServer({ backlog: this.#backlog, connections: this.#connections })
  #port = 0

  /** Starts listening. */
  static async start(): Promise<FuzzServer> {
    const served = new FuzzServer()
    served.#server.addUnaryHandlers(new Map([[kvMethods.Put.path, respond]]))
    served.#server.addStreamHandlers(new Map([[exchangeMethod.path, echo]]))
    served.#server.addService(echoService, new Echo().methods)
    served.#port = await served.#server.listen('127.0.0.1', 0)
    return served
  }

  stop(): void {
    this.#server.destroy()
  }

  /** Sends it a seed's conversation. Throws if it does not close the connection, or leaks any of its state. */
  async replay(seed: number): Promise<void> {
    const rng = new Rng(seed)
    const { bytes } = new ConversationGenerator(rng, 'client', PATHS).generate()
    const socket = connect(this.#port, '127.0.0.1')
    socket.on('error', () => {})
    socket.resume()
    const closed = new Promise((resolve) => socket.once('close', resolve))
    const pieces = rng.chance(0.5) ? [bytes] : splitRandomly(bytes, rng).slice(0, 50)
    for (const piece of pieces) {
      socket.write(piece)
      await new Promise(setImmediate)
    }
    if (rng.chance(0.2)) socket.destroy()
    else socket.end()
    const stuck = setTimeout(CLOSE_TIMEOUT_MS, 'stuck', { ref: false })
    assert.notEqual(await Promise.race([closed, stuck]), 'stuck', 'the connection stays open')
    await until('all connections to close', () => this.#connections.count === 0, {
      timeoutMs: CLOSE_TIMEOUT_MS,
    })
    assert.equal(this.#backlog.bytes, 0, 'leaked bytes')
  }
}

function respond(call: UnaryCall): void {
  if (call.request.length === 1) call.onCancel(() => call.respond(call.request))
  else if (call.request.length === 5) setImmediate(() => call.respond(Buffer.alloc(100_000)))
  else call.respond(call.request)
}

function echo(stream: IncomingStream): void {
  stream.listen({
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
