import assert from 'node:assert/strict'
import type { MethodDefinition } from '@grpc/grpc-js'
import { Channel } from '../../src/rpc/channel.ts'
import { DialedStream } from '../../src/rpc/client-stream.ts'
import type { MessageStream, StreamStatus } from '../../src/rpc/message-stream.ts'
import { status } from '../../src/rpc/status.ts'
import {
  LARGE_REQUEST,
  LARGE_RESPONSE,
  REQUEST_SIZES,
  RESPONSE_SIZES,
  SPECIAL_MESSAGE,
  type Case,
} from './cases.ts'
import { testService, type Response, type SimpleRequest, type StreamingRequest } from './test-service.ts'

const unary = testService['UnaryCall'] as MethodDefinition<SimpleRequest, Response>
const output = testService['StreamingOutputCall'] as MethodDefinition<StreamingRequest, Response>
const duplex = testService['FullDuplexCall'] as MethodDefinition<StreamingRequest, Response>

/** Cases for Balsa's client against a `grpc.testing.TestService` server. */
export const balsaCases: readonly Case[] = Object.freeze([
  onChannel('a large call', largeCall),
  onChannel('500 concurrent calls', manyCalls),
  onChannel('an error with a special message', specialMessage),
  onChannel('an unknown method', missingMethod),
  onChannel('a deadline', deadline),
  onChannel('a canceled call, and another one on the same connection', canceledCall),
  { name: 'ping-pong', run: pingPong },
  { name: 'a stream that ends with an error', run: failedStream },
  { name: 'a canceled stream', run: canceledStream },
  { name: 'a stream of 16 MiB, paused occasionally', run: pausedStream },
])

function onChannel(name: string, run: (channel: Channel) => Promise<void>): Case {
  return {
    name,
    async run(address) {
      const channel = new Channel(address, {})
      try {
        await run(channel)
      } finally {
        channel.close()
      }
    },
  }
}

function call<Q>(channel: Channel, method: MethodDefinition<Q, Response>, request: Q): Promise<Response> {
  return callWithin(Infinity, channel, method, request)
}

/** Rejects with the status if the call fails. */
function callWithin<Q>(
  timeoutMs: number,
  channel: Channel,
  method: MethodDefinition<Q, Response>,
  request: Q,
): Promise<Response> {
  return new Promise((resolve, reject) => {
    channel.call(method.path, method.requestSerialize(request), timeoutMs, {
      succeeded: (bytes) => resolve(method.responseDeserialize(Buffer.from(bytes))),
      failed: ({ code, details }) => reject(Object.assign(new Error(details), { code })),
    })
  })
}

function bodySize({ payload }: Response): number {
  return payload?.body?.length ?? 0
}

async function largeCall(channel: Channel): Promise<void> {
  const request = { payload: { body: new Uint8Array(LARGE_REQUEST) }, responseSize: LARGE_RESPONSE }
  assert.equal(bodySize(await call(channel, unary, request)), LARGE_RESPONSE)
}

async function manyCalls(channel: Channel): Promise<void> {
  const payload = { body: new Uint8Array(5000) }
  const sizes = Array.from({ length: 500 }, (_, i) => 1000 + i)
  const calls = sizes.map((responseSize) => call(channel, unary, { payload, responseSize }))
  assert.deepEqual((await Promise.all(calls)).map(bodySize), sizes)
}

async function specialMessage(channel: Channel): Promise<void> {
  const responseStatus = { code: status.UNKNOWN, message: SPECIAL_MESSAGE }
  const expected = { code: status.UNKNOWN, message: SPECIAL_MESSAGE }
  await assert.rejects(call(channel, unary, { responseStatus }), expected)
}

async function missingMethod(channel: Channel): Promise<void> {
  const missing = { ...unary, path: '/grpc.testing.TestService/UnimplementedCall' }
  await assert.rejects(call(channel, missing, {}), { code: status.UNIMPLEMENTED })
}

async function deadline(channel: Channel): Promise<void> {
  const request = { responseParameters: [{ size: 1, intervalUs: 300_000 }] }
  const error: unknown = await callWithin(50, channel, output, request).catch((error: unknown) => error)
  // Go servers reset the stream, and expect clients to track the deadline themselves.
  const codes: readonly unknown[] = [status.DEADLINE_EXCEEDED, status.CANCELLED]
  assert.ok(codes.includes((error as { code?: unknown }).code), String(error))
}

async function canceledCall(channel: Channel): Promise<void> {
  const request = { responseParameters: [{ size: 1, intervalUs: 300_000 }] }
  const waitForResponses: string[] = []
  const stream = channel.call(output.path, output.requestSerialize(request), Infinity, {
    succeeded: () => waitForResponses.push('answered'),
    failed: () => waitForResponses.push('failed'),
  })
  await largeCall(channel)
  stream.abort()
  await new Promise((resolve) => setTimeout(resolve, 400))
  await largeCall(channel)
  assert.deepEqual(waitForResponses, [])
}

/** A `FullDuplexCall` stream: what it received, and how it ended. */
class DuplexCall {
  readonly stream: MessageStream
  readonly sizes: number[] = []
  #end: { readonly status: StreamStatus | undefined } | undefined
  #changed = (): void => {}

  constructor(address: string) {
    this.stream = new DialedStream(
      address,
      duplex.path,
      {},
      {
        message: (bytes) => {
          this.sizes.push(bodySize(duplex.responseDeserialize(Buffer.from(bytes))))
          this.#changed()
        },
        closed: (status) => {
          this.#end = { status }
          this.#changed()
        },
      },
    )
  }

  send(request: StreamingRequest): void {
    this.stream.send(duplex.requestSerialize(request))
  }

  /** Waits for `count` responses. */
  async waitForResponses(count: number): Promise<void> {
    while (this.sizes.length < count) {
      assert.equal(this.#end, undefined, 'the stream has ended')
      await this.#change()
    }
  }

  /** The final status, or undefined on success. */
  async ended(): Promise<StreamStatus | undefined> {
    while (this.#end === undefined) await this.#change()
    return this.#end.status
  }

  #change(): Promise<void> {
    return new Promise((resolve) => (this.#changed = resolve))
  }
}

async function pingPong(address: string): Promise<void> {
  const conversation = new DuplexCall(address)
  for (const [i, size] of REQUEST_SIZES.entries()) {
    const responseParameters = [{ size: RESPONSE_SIZES[i]! }]
    conversation.send({ payload: { body: new Uint8Array(size) }, responseParameters })
    await conversation.waitForResponses(i + 1)
  }
  conversation.stream.end()
  assert.equal(await conversation.ended(), undefined)
  assert.deepEqual(conversation.sizes, RESPONSE_SIZES)
}

async function failedStream(address: string): Promise<void> {
  const conversation = new DuplexCall(address)
  conversation.send({ responseParameters: [{ size: 5 }] })
  conversation.send({ responseStatus: { code: status.DATA_LOSS, message: SPECIAL_MESSAGE } })
  assert.deepEqual(await conversation.ended(), { code: status.DATA_LOSS, details: SPECIAL_MESSAGE })
  assert.deepEqual(conversation.sizes, [5])
}

async function canceledStream(address: string): Promise<void> {
  const conversation = new DuplexCall(address)
  conversation.send({ responseParameters: [{ size: 1 }, { size: 1, intervalUs: 100_000 }] })
  await conversation.waitForResponses(1)
  conversation.stream.abort()
  await new Promise((resolve) => setTimeout(resolve, 200))
  assert.deepEqual(conversation.sizes, [1])
}

async function pausedStream(address: string): Promise<void> {
  const conversation = new DuplexCall(address)
  const sizes = Array.from({ length: 64 }, () => 256 * 1024)
  conversation.send({ responseParameters: sizes.map((size) => ({ size })) })
  conversation.stream.end()
  for (const count of [1, 20, 40]) {
    await conversation.waitForResponses(count)
    conversation.stream.pause()
    await new Promise((resolve) => setTimeout(resolve, 50))
    conversation.stream.resume()
  }
  assert.equal(await conversation.ended(), undefined)
  assert.deepEqual(conversation.sizes, sizes)
}
