import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Client, credentials } from '@grpc/grpc-js'
import type { Caller, IncomingListener } from '../../../src/rpc/message-stream.ts'
import { keepAliveHandler } from '../../../src/api/etcd/lease.ts'
import type { EtcdNode } from '../../../src/api/etcd/node.ts'
import { loadEtcdProtos, methodsOf } from '../../../src/api/etcd/messages.ts'
import { serverStreamHandler, type EtcdStream, type Send } from '../../../src/api/etcd/calls.ts'
import { etcdEventFormat, type EtcdEventBatch } from '../../../src/api/etcd/watch-events.ts'
import { WatchStream, type WatchStreamDeps } from '../../../src/api/etcd/watch.ts'
import type { WatchSink } from '../../../src/watch/watches.ts'
import { ManualClock } from '../../support/manual-clock.ts'
import { startLiveNode } from '../../support/live-cluster.ts'
import { ETCD_PROTOS } from './support/etcd-client.ts'
import { Priority, Scheduler } from '../../../src/common/scheduler.ts'
import { admissionOf, guardsOf } from '../../requests/support/router.ts'

const OBSERVE = methodsOf(loadEtcdProtos(), 'v3electionpb.Election').Observe!

/** A stream whose client reads nothing. */
class StalledStream {
  listener!: IncomingListener
  unsentBytes = 0
  isOver = false
  isPaused = false
  readonly congested = false
  readonly context = { headers: new Map<string, string>() }

  sendHeaders(): void {}

  listen(listener: IncomingListener): void {
    this.listener = listener
  }

  send(message: Uint8Array): void {
    this.unsentBytes += message.length
  }

  pause(): void {
    this.isPaused = true
  }

  resume(): void {
    this.isPaused = false
  }

  finish(): void {
    this.isOver = true
  }
}

/** The dependencies of a watch stream, on a node that only opens watches. */
function watchParts(clock: ManualClock, open: (range: { from: Uint8Array }) => object): WatchStreamDeps {
  const node = {
    ...{ store: { touchToken() {} }, clock, revision: 1, whenServing() {}, writeHeader() {} },
    replica: { machine: { accessControl: { refusalOf() {} } }, watches: { open, refusalOf() {} } },
  } as unknown as EtcdNode
  return {
    node,
    guards: guardsOf(),
    method: methodsOf(loadEtcdProtos(), 'etcdserverpb.Watch').Watch!,
    format: etcdEventFormat(node),
    admission: admissionOf(),
    scheduler: new Scheduler(clock),
  }
}

describe("streams of etcd's API", () => {
  it('reject a malformed request for any method', async () => {
    await using one = await startLiveNode()
    const client = new Client(one.clientAddress, credentials.createInsecure())
    const same = (bytes: Buffer): Buffer => bytes
    const services = Object.entries(ETCD_PROTOS).filter(([name]) => /pb\.[A-Z][A-Za-z]+$/.test(name))
    const paths = services.flatMap(([, methods]) =>
      Object.values(methods as unknown as Record<string, { path?: string }>).flatMap(
        ({ path }) => path ?? [],
      ),
    )
    assert.ok(paths.includes(OBSERVE.path))
    for (const path of paths) {
      const stream = client.makeServerStreamRequest(path, same, same, Buffer.of(7))
      const code = await new Promise((resolve) => {
        stream
          .on('data', () => {})
          .on('error', (error) => resolve((error as unknown as { code: number }).code))
      })
      assert.equal(code, 13, path)
    }
    client.close()
  })

  it('wait for a client that does not read, accept one request, and clean up when it disconnects', async () => {
    const stream = new StalledStream()
    const begun: { send: Send; caller: Caller }[] = []
    const handle = serverStreamHandler(admissionOf(), OBSERVE, 'read', async (_request, caller, send) => {
      begun.push({ send, caller })
      await new Promise<void>((resolve) => caller.onCancel!(resolve))
      await send(Buffer.alloc(1))
    })
    handle(stream as unknown as EtcdStream)
    stream.listener.message(Buffer.alloc(0))
    // Otherwise each would watch until the node stops, since only the last one is notified of the disconnect.
    stream.listener.message(Buffer.alloc(0))
    assert.equal(begun.length, 1)
    let sent = 0
    const sending = (async () => {
      for (; sent < 9; sent++) await begun[0]!.send(Buffer.alloc(512 * 1024))
    })()
    await new Promise(setImmediate)
    assert.equal(sent, 2)
    stream.unsentBytes = 0
    stream.listener.left!(0)
    await new Promise(setImmediate)
    assert.equal(sent, 5)
    stream.listener.closed(undefined)
    await assert.rejects(sending, /request canceled/)
    await new Promise(setImmediate)
    assert.ok(stream.isOver)
  })

  it('accept no more renewals from a client that reads no responses', () => {
    const stream = new StalledStream()
    const never = { store: { read: () => new Promise(() => {}) }, header: () => ({}) }
    const renew = methodsOf(loadEtcdProtos(), 'etcdserverpb.Lease').LeaseKeepAlive!
    keepAliveHandler(never as unknown as EtcdNode, renew)(stream as unknown as EtcdStream)
    stream.listener.message(renew.requestSerialize({ ID: '7' }))
    assert.ok(!stream.isPaused)
    stream.unsentBytes = 2 ** 21
    stream.listener.message(renew.requestSerialize({ ID: '7' }))
    assert.ok(stream.isPaused)
    stream.unsentBytes = 0
    stream.listener.left!(2 ** 21)
    assert.ok(!stream.isPaused)
  })

  it('that require a leader end after three election timeouts without one', async (t) => {
    const clock = new ManualClock()
    const node = { clock, deps: { electionMs: 5000 }, replica: { status: {} } } as unknown as EtcdNode
    const parts = {
      node,
      guards: guardsOf(),
      method: methodsOf(loadEtcdProtos(), 'etcdserverpb.Watch').Watch!,
      format: etcdEventFormat(node),
      admission: admissionOf(),
      scheduler: new Scheduler(clock),
    }
    const finish = t.mock.fn()
    const context = { headers: new Map([['hasleader', 'true']]) }
    const stream = Object.assign(new StalledStream(), { context, finish }) as unknown as EtcdStream
    stream.listen(new WatchStream(parts, stream))
    await clock.advance(14_900)
    assert.equal(finish.mock.callCount(), 0)
    await clock.advance(700)
    assert.equal(finish.mock.callCount(), 1)
  })

  it('close their watches over several turns if many end simultaneously', async () => {
    const clock = new ManualClock()
    let closed = 0
    const parts = watchParts(clock, () => ({ close: () => (closed++, clock.spend(1)) }))
    const { method } = parts
    const streams = Array.from(
      { length: 50 },
      () => new WatchStream(parts, new StalledStream() as unknown as EtcdStream),
    )
    const create = method.requestSerialize({ create_request: { key: Buffer.from('k') } })
    for (const stream of streams) stream.message(create)
    await clock.settle()
    for (const stream of streams) stream.closed()
    await new Promise(setImmediate)
    assert.equal(closed, 1)
    await clock.settle()
    assert.equal(closed, 50)
  })

  it('let other calls overtake watches that are created in bulk, and still create them all', async () => {
    const clock = new ManualClock()
    const opened: string[] = []
    const parts = watchParts(clock, ({ from }) => {
      clock.spend(0.5)
      opened.push(Buffer.from(from).toString())
      if (opened.length === 250) openStream('lone', 1)
      if (opened.length === 500) parts.scheduler.later(Priority.Input, {}, () => opened.push('put'))
      return { close() {} }
    })
    const openStream = (key: string, watches: number): WatchStream => {
      const client = Object.assign(new StalledStream(), { connection: {} })
      const stream = new WatchStream(parts, client as unknown as EtcdStream)
      const create = parts.method.requestSerialize({ create_request: { key: Buffer.from(key) } })
      for (let i = 0; i < watches; i++) stream.message(create)
      return stream
    }
    for (let i = 0; i < 200; i++) openStream('bulk', 10)
    await clock.settle()
    assert.equal(opened.length, 2002)
    assert.ok(opened.indexOf('lone') < 270, `a single watch came after ${opened.indexOf('lone')} others`)
    assert.ok(opened.indexOf('put') < 520, `the put came after ${opened.indexOf('put')} watches`)
  })

  it('open several watches without waiting for the JSON bodies of other clients', async () => {
    const clock = new ManualClock()
    let bodies = 0
    const bodiesBefore: number[] = []
    const parts = watchParts(clock, () => (bodiesBefore.push(bodies), { close() {} }))
    for (let i = 0; i < 1000; i++)
      parts.scheduler.run(Priority.Output, {}, () => (bodies++, clock.spend(0.5)))
    const stream = new WatchStream(parts, new StalledStream() as unknown as EtcdStream)
    const create = parts.method.requestSerialize({ create_request: { key: Buffer.from('k') } })
    for (let i = 0; i < 3; i++) stream.message(create)
    await clock.settle()
    assert.ok(bodiesBefore[2]! < 50, `the watches opened after ${bodiesBefore.join(', ')} bodies`)
  })

  it('respond to every progress request with the state at the time it arrived', async () => {
    const stream = new StalledStream()
    const told: number[] = []
    const after: (() => void)[] = []
    let sink!: WatchSink<EtcdEventBatch>
    const open = (_request: object, watcher: WatchSink<EtcdEventBatch>): object => {
      sink = watcher
      return { isLive: false, close() {} }
    }
    const machine = { accessControl: { refusalOf: () => undefined }, revision: 2 }
    const node = {
      store: { touchToken() {} },
      clock: { after: (ms: number, run: () => void) => void (ms < 100 && after.push(run)) },
      header: (revision?: number) => (revision !== undefined && told.push(revision), {}),
      replica: { machine, watches: { open, refusalOf() {} } },
      whenServing() {},
      writeHeader() {},
      get revision() {
        return machine.revision
      },
    } as unknown as EtcdNode
    const method = methodsOf(loadEtcdProtos(), 'etcdserverpb.Watch').Watch!
    const parts = {
      node,
      guards: guardsOf(),
      method,
      format: etcdEventFormat(node),
      admission: admissionOf(),
      scheduler: new Scheduler(new ManualClock()),
    }
    const watches = new WatchStream(parts, stream as unknown as EtcdStream)
    const ask = async (request: object): Promise<void> => {
      watches.message(method.requestSerialize(request))
      await new Promise(setImmediate)
    }
    await ask({ create_request: { key: Buffer.from('k'), start_revision: '1' } })
    await ask({ progress_request: {} })
    machine.revision = 3
    await ask({ progress_request: {} })
    for (const revision of [2, 3]) {
      sink.send(parts.format.createBuilder().finish(revision))
      after.shift()!()
    }
    assert.deepEqual([told, after], [[2, 3], []])
  })
})
