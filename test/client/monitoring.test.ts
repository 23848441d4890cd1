import assert from 'node:assert/strict'
import { once } from 'node:events'
import { describe, it } from 'node:test'
import { PermissionDeniedError, UnavailableError } from '../../src/common/errors.ts'
import { pino } from 'pino'
import {
  type BalsaClient,
  type ClientOptions,
  type EndedCall,
  InvalidArgumentError,
} from '../../src/index.ts'
import { decodeClientFrame, encodeClientFrame, ServerFrameWriter } from '../../src/wire/exchange/frames.ts'
import { watchResponse } from '../../src/wire/keys/watch.ts'
import { oracleOf } from '../wire/oracle.ts'
import { FakeCluster, Outcome } from './support.ts'

const traceparent = `00-${'ab'.repeat(16)}-${'cd'.repeat(8)}-01`

function broken(): never {
  throw new Error('broken')
}

/** A client with a real pino, whose lines are collected. */
function start(options: Partial<ClientOptions> = {}) {
  const cluster = new FakeCluster()
  const lines: string[] = []
  const write = (line: string): void => void lines.push((JSON.parse(line) as { msg: string }).msg)
  const client = cluster.client({ logger: pino({}, { write }), ...options })
  const { clock, n1, n2 } = cluster
  return { cluster, client, clock, n1, n2, lines }
}

function eventsOf(client: BalsaClient): string[] {
  const events: string[] = []
  client.on('connect', ({ endpoint }) => events.push(`connect ${endpoint}`))
  client.on('disconnect', () => events.push('disconnect'))
  client.on('leader', ({ id, term }) => events.push(`leader ${id} ${term}`))
  return events
}

describe('client events', () => {
  it('track the leader without any call, until the client is closed', async () => {
    const { cluster, client, clock, n1, n2, lines } = start()
    const events = eventsOf(client)
    assert.equal(client.connected, false)
    await clock.advance(20)
    assert.equal(client.connected, true)
    n1.kill()
    await clock.advance(3000)
    assert.equal(client.connected, false)
    cluster.elect(n2, 2)
    await clock.advance(1000)
    await client.close()
    assert.equal(client.connected, false)
    cluster.dials.length = 0
    await clock.advance(20_000)
    assert.deepEqual(cluster.dials, [])
    assert.deepEqual(events, [
      'connect a:1',
      'leader n1 1',
      'disconnect',
      'connect b:1',
      'leader n2 2',
      'disconnect',
    ])
    assert.deepEqual(lines, ['connected', 'disconnected', 'connected', 'leader changed', 'disconnected'])
  })

  it('report a leader that steps down', async () => {
    const { cluster, client, clock, n1, n2 } = start()
    const events = eventsOf(client)
    await clock.advance(20)
    cluster.elect(n2, 2)
    n1.announceLeader()
    await clock.advance(20)
    assert.deepEqual(events.slice(2), ['disconnect', 'connect b:1', 'leader n2 2'])
  })

  it('report a leader that goes silent while the client is idle, but not on the first stall', async () => {
    const { client, clock, n1 } = start()
    const events = eventsOf(client)
    n1.handler = ({ id }) => {
      const answer = new ServerFrameWriter()
      answer.notHeld(id)
      return void n1.sendRaw(answer.take())
    }
    await clock.advance(11_000)
    n1.silent = true
    await clock.advance(4500)
    assert.equal(client.connected, true)
    n1.up = false
    await clock.advance(2000)
    assert.deepEqual(events.slice(2), ['disconnect'])
  })

  it('reach namespaces and proxies, even after removeAllListeners', async () => {
    const { client, clock } = start()
    const all = [client.namespace('a/'), new Proxy(client, {}).removeAllListeners()].map(eventsOf)
    await clock.advance(20)
    for (const events of all) assert.deepEqual(events, ['connect a:1', 'leader n1 1'])
  })

  it('open no connection unless there is a listener or connect() is called', async () => {
    const { client, clock, n1 } = start()
    for (const [call, stays] of [
      [() => client.get('k'), false],
      [() => client.connect(), true],
    ] as const) {
      await Promise.all([call(), clock.advance(1000)])
      assert.equal(client.connected, true)
      n1.breakStreams()
      await clock.advance(2000)
      assert.equal(client.connected, stays)
    }
  })
})

describe('mirror events', () => {
  it('track its connection, even if their listeners throw', async () => {
    const { cluster, client, clock, n1, lines } = start()
    n1.handler = () => ({ type: 'read', revision: 1, entries: [] })
    const [mirror] = await Promise.all([client.mirror({ prefix: 'k' }), clock.advance(20)])
    const events: string[] = []
    for (const event of ['connect', 'disconnect', 'change'] as const)
      mirror.on(event, () => events.push(`${event} ${mirror.connected}`))
    mirror.prependListener('connect', broken).prependListener('disconnect', broken)
    const change = async (revision: number): Promise<void> => {
      const key = Buffer.from('k')
      const entry = { key, value: key, createRevision: 2, modRevision: revision, version: 1, lease: 0n }
      const news = { revision, events: [{ entry, previous: undefined }], error: undefined }
      cluster.watches.at(-1)!.listener.message(watchResponse.encode(news))
      await clock.advance(1)
    }
    await change(2)
    cluster.watches.at(-1)!.listener.closed(undefined)
    await clock.advance(1000)
    // A program that failed to process a change must be notified.
    const failure = new InvalidArgumentError('not taken')
    const errors: Error[] = []
    mirror.on('error', (error) => errors.push(error))
    mirror.on('change', () => assert.fail(failure))
    await change(3)
    assert.deepEqual(errors, [failure])
    const round = ['connect true', 'change true', 'disconnect false']
    assert.deepEqual(events, [...round, ...round])
    assert.ok(lines.includes('a listener for connect failed'))
  })
})

describe('hooks', () => {
  it('see one call for all attempts, each of which carries the trace context', async () => {
    const calls: EndedCall[] = []
    const trace = { traceparent, tracestate: 'a=b' }
    const { cluster, client, clock, n1, n2 } = start({
      hooks: [{ onStart: () => trace }, { onEnd: (call) => calls.push(call) }],
    })
    n1.handler = (request) => (request.body.type === 'command' ? undefined : n1.serve(request))
    const began = clock.now()
    const put = new Outcome(
      client.put('k', 'v').then(() => ({ seen: [...calls], took: clock.now() - began })),
    )
    await clock.advance(100)
    n1.kill()
    cluster.elect(n2, 2)
    await clock.advance(1000)
    const { seen, took } = put.value!
    assert.deepEqual(seen, [
      { name: 'put', durationMs: took, attempts: 2, outcome: 'OK', error: undefined, endpoint: 'b:1' },
    ])
    for (const node of [n1, n2]) assert.deepEqual(node.requests.at(-1)!.trace, trace)
  })

  it('see the name and the outcome of each call', async () => {
    const calls: string[] = []
    const { cluster, client, clock } = start({
      hooks: { onEnd: ({ name, attempts, outcome }) => calls.push(`${name} ${attempts} ${outcome}`) },
    })
    const run = (call: Promise<unknown>) => Promise.allSettled([call, clock.advance(6000)])
    await run(client.getMany(['a']))
    // The call is repeated after the first error, but not after the second.
    const errors = [new UnavailableError('stopping'), new PermissionDeniedError('no')]
    cluster.askMembers = () => Promise.reject(errors.shift()!)
    await run(client.members())
    await run(client.status())
    await run(client.get('a', { signal: AbortSignal.abort() }))
    for (const node of cluster.members) node.kill()
    await run(client.delete('a'))
    assert.deepEqual(calls, [
      'getMany 1 OK',
      'members 2 PERMISSION_DENIED',
      'status 1 OK',
      'get 0 ABORTED',
      'delete 0 UNAVAILABLE',
    ])
  })

  it('and listeners may throw or reject', async () => {
    const { client, clock, lines } = start({ hooks: { onStart: broken, onEnd: async () => broken() } })
    const events = eventsOf(client.once('connect', broken))
    await Promise.all([client.put('k', 'v'), clock.advance(20)])
    assert.equal(events.length, 2)
    assert.deepEqual(lines, [
      'the onStart hook failed',
      'connected',
      'a listener for connect failed',
      'the onEnd hook failed',
    ])
  })

  it('and loggers that fail cause a process warning', async (t) => {
    const warn = t.mock.method(process, 'emitWarning', () => {})
    for (const logger of [undefined, { debug: broken, info: broken, warn: broken, error: broken }]) {
      const { client, clock } = start({ logger, hooks: { onEnd: broken } })
      await Promise.all([once(client, 'connect'), client.get('a'), client.get('b'), clock.advance(20)])
    }
    assert.deepEqual(
      warn.mock.calls.map((call) => call.arguments[0]),
      ['Balsa: the onEnd hook failed', 'Balsa: the logger failed'],
    )
  })

  it('and loggers with the wrong shape are rejected', () => {
    for (const wrong of [null, true, broken, {}, [null], { onEnd: 1 }, { info: broken }])
      for (const option of ['hooks', 'logger'])
        assert.throws(() => start({ [option]: wrong }), InvalidArgumentError)
  })
})

describe('the trace context of a request', () => {
  const request = { id: 1, body: { type: 'closeSession', session: 7 } } as const
  const decoded = (frame: Uint8Array) =>
    decodeClientFrame(frame).requests.map(({ id, body, trace }) => ({ id, body, ...(trace && { trace }) }))

  it('matches the description in kv.proto', () => {
    const trace = { traceparent, tracestate: 'a=b' }
    const frame = oracleOf('ClientFrame').serialize({
      requests: [{ id: 1, closeSession: { session: 7 }, trace }],
    })
    assert.deepEqual(decoded(frame), [{ ...request, trace }])
  })

  it('is dropped if invalid, without affecting the request', () => {
    const frame = encodeClientFrame([
      { ...request, trace: { traceparent: 'nonsense' } },
      { ...request, trace: { traceparent: traceparent.replaceAll('ab', '00') } },
      { ...request, trace: { traceparent, tracestate: 'a'.repeat(513) } },
    ])
    assert.deepEqual(decoded(frame), [request, request, { ...request, trace: { traceparent } }])
  })
})
