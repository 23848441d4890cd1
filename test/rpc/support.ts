import { Client, credentials, type ClientDuplexStream } from '@grpc/grpc-js'
import { DialedStream } from '../../src/rpc/client-stream.ts'
import type { DialOptions } from '../../src/rpc/dialed-connection.ts'
import { systemClock } from '../../src/common/clock.ts'
import { OpenConnections } from '../../src/rpc/open-connections.ts'
import { Server, type ServerOptions } from '../../src/rpc/server.ts'
import type { IncomingListener, IncomingStream, StreamStatus } from '../../src/rpc/message-stream.ts'
import { exchangeMethod } from '../../src/wire/services.ts'

const { path } = exchangeMethod
/** The maximum message size that an `Acceptor` accepts. */
export const MAX_BYTES = 1024 * 1024

/** An absent side runs on our own HTTP/2. */
export interface TestStack {
  readonly client?: DialOptions['stack']
  readonly server?: ServerOptions['stack']
}

/** The stack that the helpers use by default. See `runOnGrpcJs`. */
export const stack: TestStack = {}

const closing: (() => void)[] = []

/** Closes everything that a test opened, in reverse order. */
export function closeAll(): void {
  for (const close of closing.splice(0).reverse()) close()
}

/** Registers `close` to be called by `closeAll`. */
export function closeLater(close: () => void): void {
  closing.push(close)
}

/** Creates a test server with room for all connections. It is not listening yet. */
export function testServer(more: Partial<ServerOptions> = {}): Server {
  const parts = { clock: systemClock(), logger: { warn: () => {} } }
  const connections = new OpenConnections({ max: 10_000, spare: 10, refusal: 'full' }, parts)
  const sizes = { maxRequestBytes: MAX_BYTES, maxMessageBytes: MAX_BYTES, windowBytes: 1 << 18 }
  return new Server({ connections, stack: stack.server, ...sizes, ...more })
}

/** Records the events at one end of a stream, and lets tests wait for them. */
export class RecordingListener implements IncomingListener {
  readonly messages: string[] = []
  readonly ends: ('ended' | StreamStatus | undefined)[] = []
  bytes = 0
  #changed = (): void => {}

  message(bytes: Uint8Array): void {
    this.messages.push(String(bytes))
    this.bytes += bytes.length
    this.#changed()
  }

  left(): void {
    this.#changed()
  }

  ended(): void {
    this.ends.push('ended')
    this.#changed()
  }

  closed(why: StreamStatus | undefined): void {
    this.ends.push(why)
    this.#changed()
  }

  async until(condition: () => boolean): Promise<void> {
    while (!condition()) await new Promise<void>((resolve) => (this.#changed = resolve))
  }
}

export interface Accepted {
  readonly stream: IncomingStream
  readonly ear: RecordingListener
}

/** A server that gives each stream its own `RecordingListener`. */
export class Acceptor {
  readonly #server: Server
  readonly #waiting: ((accepted: Accepted) => void)[] = []
  readonly #accepted: Accepted[] = []
  address = ''

  constructor(options: Partial<ServerOptions>) {
    this.#server = testServer(options)
  }

  static async start(options: Partial<ServerOptions> = {}): Promise<Acceptor> {
    const acceptor = new Acceptor(options)
    await acceptor.#listen()
    closing.push(() => acceptor.stop())
    return acceptor
  }

  async #listen(): Promise<void> {
    const handler = (stream: IncomingStream): void => {
      const accepted = { stream, ear: new RecordingListener() }
      stream.listen(accepted.ear)
      const next = this.#waiting.shift()
      if (next === undefined) this.#accepted.push(accepted)
      else next(accepted)
    }
    this.#server.addStreamHandlers(new Map([[path, handler]]))
    this.address = `127.0.0.1:${await this.#server.listen('127.0.0.1', 0)}`
  }

  accepted(): Promise<Accepted> {
    const accepted = this.#accepted.shift()
    if (accepted !== undefined) return Promise.resolve(accepted)
    return new Promise((resolve) => this.#waiting.push(resolve))
  }

  stop(): void {
    this.#server.destroy()
  }
}

export interface Dialed {
  readonly stream: DialedStream
  readonly ear: RecordingListener
}

/** Dials as Balsa does. */
export function dial(address: string, options: DialOptions = {}): Dialed {
  const ear = new RecordingListener()
  const stream = new DialedStream(address, path, { stack: stack.client, ...options }, ear)
  closing.push(() => stream.abort())
  return { stream, ear }
}

/** Dials as any other gRPC client does. */
export function dialByGrpc(address: string, options = {}): ClientDuplexStream<Uint8Array, Uint8Array> {
  const client = new Client(address, credentials.createInsecure(), {
    'grpc.use_local_subchannel_pool': 1,
    ...options,
  })
  closing.push(() => client.close())
  const { requestSerialize, responseDeserialize } = exchangeMethod
  return client.makeBidiStreamRequest(path, requestSerialize, responseDeserialize)
}
