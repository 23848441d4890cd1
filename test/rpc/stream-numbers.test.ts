import assert from 'node:assert/strict'
import { afterEach, describe, it } from 'node:test'
import { Client, credentials } from '@grpc/grpc-js'
import { Channel } from '../../src/rpc/channel.ts'
import { CONNECTION_LIMITS } from '../../src/rpc/http2/limits.ts'
import type { AcceptedConnection } from '../../src/rpc/open-connections.ts'
import { kvMethods } from '../../src/wire/services.ts'
import { closeAll, closeLater, testServer } from './support.ts'

const { path, requestSerialize, responseDeserialize } = kvMethods.Put

/** Makes a call. Rejects if it fails. */
type Call = (request: Uint8Array) => Promise<Uint8Array>

afterEach(closeAll)

describe('a connection that runs out of stream IDs', () => {
  const connections = new Set<AcceptedConnection>()

  /** A server whose connections last for eight calls, or a few more if they are concurrent. */
  async function listen(): Promise<string> {
    connections.clear()
    const refusalOf = (_headers: unknown, guest: AcceptedConnection): undefined => void connections.add(guest)
    const server = testServer({ limits: { ...CONNECTION_LIMITS, lastStream: 15 }, refusalOf })
    closeLater(() => server.destroy())
    server.addUnaryHandlers(new Map([[path, (call) => setImmediate(() => call.respond(call.request))]]))
    return `127.0.0.1:${await server.listen('127.0.0.1', 0)}`
  }

  async function loseNoCall(call: Call): Promise<void> {
    for (let round = 0; round < 20; round++) {
      const requests = Array.from({ length: 5 }, (_, i) => `${round}.${i}`)
      const answers = await Promise.all(requests.map((request) => call(Buffer.from(request))))
      assert.deepEqual(answers.map(String), requests)
    }
    assert.ok(connections.size >= 5, `${connections.size} connections`)
  }

  it('is replaced by grpc-js, and no call is lost', async () => {
    const client = new Client(await listen(), credentials.createInsecure())
    closeLater(() => client.close())
    await loseNoCall(
      (request) =>
        new Promise((resolve, reject) => {
          client.makeUnaryRequest(path, requestSerialize, responseDeserialize, request, (error, answer) =>
            error === null ? resolve(answer!) : reject(error),
          )
        }),
    )
  })

  it('is replaced by nodes, and no call is lost', async () => {
    const channel = new Channel(await listen(), {})
    closeLater(() => channel.close())
    await loseNoCall(
      (request) =>
        new Promise((resolve, reject) => {
          channel.call(path, request, Infinity, {
            succeeded: (answer) => resolve(answer),
            failed: (why) => reject(new Error(why.details)),
          })
        }),
    )
  })
})
