import assert from 'node:assert/strict'
import { connect, type ClientHttp2Session, type ClientHttp2Stream } from 'node:http2'
import { describe, it } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { systemClock } from '../../../src/common/clock.ts'
import { MessageReader } from '../../../src/rpc/message-framing.ts'
import { watchHandler } from '../../../src/api/balsa/watch-service.ts'
import { Watches } from '../../../src/watch/watches.ts'
import { watchMethod } from '../../../src/wire/services.ts'
import { watchRequest, type WatchResponse, watchResponse } from '../../../src/wire/keys/watch.ts'
import { Replica } from '../../kv/support.ts'
import { testServer } from '../../rpc/support.ts'
import { until } from '../../support/until.ts'
import { Scheduler } from '../../../src/common/scheduler.ts'
import { admissionOf, guardsOf } from '../../requests/support/router.ts'

const LIMITS = { maxKeyBytes: 1000, maxValueBytes: 2 ** 20, maxRequestBytes: 2 ** 21 }
const EVERYTHING = { from: Buffer.alloc(0), to: undefined, revision: 1, previous: false }
const CLUSTER = {
  clusterId: Uint8Array.of(2),
  identity: Uint8Array.of(20),
  ancestors: [Uint8Array.of(1)],
  ancestorIdentities: [Uint8Array.of(10)],
}

/** A node with watches, and a client whose connection has a far larger window than its streams. */
class Fixture implements AsyncDisposable {
  readonly replica: Replica
  readonly watches: Watches
  readonly #server = testServer()
  #client!: ClientHttp2Session

  private constructor(replica: Replica) {
    this.replica = replica
    this.watches = new Watches({
      mayServe: () => true,
      state: { machine: replica.machine },
      // Nothing here may depend on a later retry.
      clock: { ...systemClock(), after: () => ({ cancel() {} }) },
      scheduler: new Scheduler(systemClock()),
      watchesToEnd: () => 'none',
      failed: (error) => assert.fail(String(error)),
    })
  }

  static async create(): Promise<Fixture> {
    const setting = new Fixture(await Replica.create())
    const handle = watchHandler({
      watches: setting.watches,
      admission: admissionOf(),
      guards: guardsOf(),
      limits: LIMITS,
      cluster: () => CLUSTER,
    })
    setting.#server.addStreamHandlers(new Map([[watchMethod.path, handle]]))
    const client = connect(`http://127.0.0.1:${await setting.#server.listen('127.0.0.1', 0)}`)
    await new Promise((resolve) => client.once('connect', resolve))
    client.setLocalWindowSize(2 ** 24)
    setting.#client = client
    return setting
  }

  /** Starts a watch on all keys, without reading from it. */
  async watch(): Promise<ClientHttp2Stream> {
    const { size } = this.watches
    const stream = this.requestWatch()
    await until('the watch', () => this.watches.size > size)
    return stream
  }

  /**
   * Sends a watch request.
   * @param follows the cluster that the client follows; empty for any
   */
  requestWatch(follows?: Uint8Array): ClientHttp2Stream {
    const headers = { ':method': 'POST', ':path': watchMethod.path, 'content-type': 'application/grpc' }
    const stream = this.#client.request(headers)
    stream.on('error', () => {})
    const request = watchRequest.encode({ ...EVERYTHING, ...(follows && { clusterId: follows }) })
    stream.write(Buffer.concat([Buffer.of(0, 0, 0, 0, request.length), request]))
    return stream
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#client.destroy()
    this.#server.destroy()
    this.watches.close()
  }
}

/** Reads a watch. Returns an array that fills with revisions as they arrive. */
function revisionsOf(watch: ClientHttp2Stream): number[] {
  const got: number[] = []
  read(watch, ({ events }) => got.push(...events.map(({ entry }) => entry.modRevision)))
  return got
}

function read(watch: ClientHttp2Stream, take: (answer: WatchResponse) => void): void {
  const reader = new MessageReader(Infinity, {
    take: (message) => take(watchResponse.decode(message)),
    tooLarge: () => assert.fail('any size is fine'),
  })
  watch.on('data', (bytes: Buffer) => reader.read(bytes, 0, bytes.length))
}

describe('the watch service', { timeout: 20_000 }, () => {
  it('continues a watch while another on the same connection is not being read', async () => {
    await using setting = await Fixture.create()
    await setting.watch()
    const got = revisionsOf(await setting.watch())
    // In total, this exceeds a client's backlog limit.
    const value = 'x'.repeat(500_000)
    const revisions = Array.from({ length: 40 }, (_, i) => i + 2)
    for (const revision of revisions) {
      setting.replica.put('key', value)
      setting.watches.applied()
      await until('the change', () => got.at(-1) === revision)
    }
    assert.deepEqual(got, revisions)
  })

  it('identifies its cluster to a following client, and refuses to resume from another cluster', async () => {
    await using setting = await Fixture.create()
    setting.replica.put('key', 'value')
    const first = (stream: ClientHttp2Stream): Promise<WatchResponse> =>
      new Promise((resolve) => read(stream, resolve))
    for (const follows of [CLUSTER.clusterId, new Uint8Array(0)]) {
      const { cluster, error } = await first(setting.requestWatch(follows))
      assert.deepEqual([cluster, error], [CLUSTER, undefined])
    }
    const refusals = { RESTORED: CLUSTER.ancestors[0]!, WRONG_CLUSTER: Uint8Array.of(3) }
    for (const [code, follows] of Object.entries(refusals)) {
      const stream = setting.requestWatch(follows)
      const ended = new Promise((resolve) => stream.once('end', resolve))
      const { cluster, error } = await first(stream)
      assert.deepEqual([cluster, error?.code], [CLUSTER, code])
      await ended
    }
    const { cluster, events } = await first(setting.requestWatch())
    assert.deepEqual(
      [cluster, events.length],
      [undefined, 1],
      'a client that follows no cluster gets events first',
    )
  })

  it("resumes a watch blocked by the client's other watches as soon as they are read", async () => {
    await using setting = await Fixture.create()
    setting.replica.put('key', 'x'.repeat(900_000))
    const watches: ClientHttp2Stream[] = []
    for (let i = 0; i < 25; i++) watches.push(await setting.watch())
    const last = revisionsOf(watches.pop()!)
    await sleep(50)
    assert.deepEqual(last, [], 'too much waits for its client')
    const others = watches.map(revisionsOf)
    await until('the last watch', () => last.length > 0)
    assert.ok(others.some((got) => got.length > 0))
  })
})
