import { Metadata, status } from '@grpc/grpc-js'
import type * as grpc from '@grpc/grpc-js'
import type { ServiceCall } from '../../src/rpc/grpc-js-handlers.ts'

/** A method with text messages. `undecodable` fails to decode, and `unwritable` fails to encode. */
function method(
  name: string,
  requestStream: boolean,
  responseStream: boolean,
): grpc.MethodDefinition<string, string> {
  const write = (text: string): Buffer => {
    if (text === 'unwritable') throw new Error('it cannot be written')
    return Buffer.from(text)
  }
  const read = (bytes: Buffer): string => {
    if (String(bytes) === 'undecodable') throw new Error('it cannot be read')
    return String(bytes)
  }
  const path = `/test.Echo/${name}`
  return {
    ...{ path, requestStream, responseStream, originalName: name.toLowerCase() },
    ...{ requestSerialize: (text) => Buffer.from(text), requestDeserialize: read },
    ...{ responseSerialize: write, responseDeserialize: (bytes) => String(bytes) },
  }
}

/** A service with a method of each kind, as programs define it for grpc-js. */
export const echoService = {
  Say: method('Say', false, false),
  Collect: method('Collect', true, false),
  Repeat: method('Repeat', false, true),
  Chat: method('Chat', true, true),
} satisfies grpc.ServiceDefinition

/** The service as programs implement it for grpc-js. It records the outcome of its calls. */
export class Echo {
  readonly events: string[] = []
  /** How many responses `repeat` has written. */
  written = 0
  readonly #watching = new Set<() => void>()

  /** Resolves once an event has happened. */
  async waitFor(event: string): Promise<void> {
    while (!this.events.includes(event)) {
      await new Promise<void>((resolve) => this.#watching.add(resolve))
    }
  }

  #record(event: string): void {
    this.events.push(event)
    for (const resolve of this.#watching) resolve()
    this.#watching.clear()
  }

  /** The methods, in the form that `addService` expects. */
  get methods(): Record<'say' | 'collect' | 'repeat' | 'chat', grpc.UntypedHandleCall> {
    return {
      say: (call: grpc.ServerUnaryCall<string, string>, done: grpc.sendUnaryData<string>) =>
        this.#say(call, done),
      collect(call: grpc.ServerReadableStream<string, string>, done: grpc.sendUnaryData<string>) {
        const words: string[] = []
        call.on('data', (word: string) => words.push(word))
        call.on('end', () => done(null, words.join(' ')))
      },
      repeat: (call: grpc.ServerWritableStream<string, string>) => this.#repeat(call),
      chat: (call: grpc.ServerDuplexStream<string, string>) => this.#chat(call),
    }
  }

  /** Echoes the request, or runs the command that it contains. */
  #say(call: grpc.ServerUnaryCall<string, string>, done: grpc.sendUnaryData<string>): void {
    const metadata = new Metadata()
    metadata.set('mood', 'good')
    metadata.set('raw-bin', Buffer.from([0, 255]))
    this.#record('say')
    call.on('cancelled', () => this.#record('say cancelled'))
    switch (call.request) {
      case 'fail':
        return done({ code: status.ABORTED, details: 'as “asked”', metadata })
      case 'half':
        return done({ code: status.ABORTED, details: '\ud83d' })
      case 'throw':
        throw new Error('thrown')
      case 'trailer':
        return done(null, 'done', metadata)
      case 'headers':
        call.sendMetadata(metadata)
        return done(null, (call as unknown as ServiceCall).getHeader('name') ?? '')
      case 'wait':
        return this.#record('say waits')
    }
    done(null, call.request)
  }

  /** Sends `COUNT` responses of 10,000 characters, no faster than the client reads them. */
  #repeat(call: grpc.ServerWritableStream<string, string>): void {
    const go = (): void => {
      while (this.written < Number(call.request)) {
        this.written++
        if (!call.write('x'.repeat(10_000))) return void call.once('drain', go)
      }
      call.end()
    }
    call.on('cancelled', () => this.#record('repeat cancelled'))
    go()
  }

  #chat(call: grpc.ServerDuplexStream<string, string>): void {
    call.on('cancelled', () => this.#record('chat cancelled'))
    call.on('data', (word: string) => {
      if (word === 'fail') call.emit('error', { code: status.NOT_FOUND, details: 'no such word' })
      else call.write(word)
    })
    call.on('end', () => call.end())
  }
}
