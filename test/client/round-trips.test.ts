// Counts the round trips that the simulator cannot: see also test/campaigns/sim/round-trips.slow.test.ts.
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { STORE_COMMANDS } from '../../src/cli/commands/keys/store.ts'
import type { Connector } from '../../src/client/network/runtime.ts'
import { realRuntime } from '../support/client-stack.ts'
import { BalsaClient, BalsaError } from '../../src/index.ts'
import { decodeClientFrame, decodeServerFrame } from '../../src/wire/exchange/frames.ts'
import { balsaIn, realWorld } from '../cli/support/balsa.ts'
import { ENDLESS_CALLS } from '../support/client-calls.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { DOCUMENTED, SCENARIOS } from '../support/round-trips.ts'

const OPERANDS: Record<string, string[]> = {
  put: ['a', '1'],
  get: ['a'],
  history: ['a'],
  ls: [],
  count: [],
  delete: ['a'],
  cas: ['--absent', 'b', '1'],
  incr: ['c'],
  transaction: ['{"then":[{"put":"d","value":"1"}]}'],
}

let node: LiveNode
before(async () => allFeatures([(node = await startLiveNode())]))
after(() => node.stop())

/** A client, and the length of its longest chain of requests in which each was sent after the previous one's response. */
function countingClient(): { client: BalsaClient; trips: () => number } {
  const runtime = realRuntime()
  const { connector: real, clock } = runtime
  let trips = 0
  const unary = <Result>(response: Promise<Result>): Promise<Result> => {
    const depth = trips + 1
    return response.finally(() => (trips = Math.max(trips, depth)))
  }
  const connector: Connector = {
    ...real,
    status: (...args) => unary(real.status(...args)),
    askMembers: (...args) => unary(real.askMembers(...args)),
    issueToken: (...args) => unary(real.issueToken(...args)),
    transferLeadership: (...args) => unary(real.transferLeadership(...args)),
    connect(endpoint, listener) {
      const helloDepth = trips + 1
      const depths = new Map<number, number>()
      const stream = real.connect(endpoint, {
        closed: (status) => listener.closed(status),
        message(bytes) {
          trips = Math.max(
            trips,
            helloDepth,
            ...decodeServerFrame(bytes).responses.map(({ id }) => depths.get(id)!),
          )
          listener.message(bytes)
        },
      })
      const send = stream.send.bind(stream)
      stream.send = (bytes) => {
        for (const { id } of decodeClientFrame(bytes).requests) depths.set(id, trips + 1)
        send(bytes)
      }
      return stream
    },
  }
  // On a loaded machine, timers would reconnect, or cut `close` short.
  const stopped = { ...clock, now: () => 0, soon: clock.soon.bind(clock), after: () => ({ cancel() {} }) }
  const client = new BalsaClient(
    { endpoints: [node.clientAddress] },
    { ...runtime, connector, clock: stopped },
  )
  return { client, trips: () => trips }
}

describe('the round trips in the manual', () => {
  it('cover every method and store command', () => {
    const names = [...Object.keys(SCENARIOS), ...Object.keys(STORE_COMMANDS).map((name) => `balsa ${name}`)]
    assert.deepEqual([...DOCUMENTED.keys()].sort(), names.sort())
    for (const method of Object.keys(ENDLESS_CALLS))
      assert.ok(
        names.some((name) => name.split(' ')[0] === method),
        method,
      )
  })

  for (const [name, { call }] of Object.entries(SCENARIOS)) {
    if (DOCUMENTED.get(name)?.rounds !== undefined) continue
    it(`are those of ${name}`, async () => {
      const counting = countingClient()
      await using client = counting.client
      await client.put('session', '')
      const start = counting.trips()
      // A single node without users refuses some of these, in the same number of trips.
      await call(client).catch((error: unknown) => assert.ok(error instanceof BalsaError))
      assert.equal(counting.trips() - start, DOCUMENTED.get(name)?.trips)
    })
  }

  for (const name of Object.keys(STORE_COMMANDS))
    it(`are those of balsa ${name}`, async () => {
      const { client, trips } = countingClient()
      // A slow command checks the cluster on the side.
      client.status = () => Promise.reject(new Error('not counted'))
      const { exitCode, errors } = await balsaIn(
        realWorld({ connect: async () => client }),
        name,
        ...OPERANDS[name]!,
      )
      assert.equal(exitCode, 0, errors)
      assert.equal(trips(), DOCUMENTED.get(`balsa ${name}`)?.trips)
    })
})
