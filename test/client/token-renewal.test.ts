import assert from 'node:assert/strict'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { BalsaClient } from '../../src/client/client.ts'
import { loginHeaders } from '../../src/client/access/credentials.ts'
import { type BalsaError, UnauthenticatedError } from '../../src/common/errors.ts'
import { status } from '../../src/rpc/status.ts'
import { watchRequest, watchResponse } from '../../src/wire/keys/watch.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { error, FakeCluster, Outcome, result } from './support.ts'

const REFUSED = error('UNAUTHENTICATED', { notExecuted: true })
const UNBOUND = error('PERMISSION_DENIED', { notExecuted: true, diagnosis: 'CALLER_UNBOUND' })
const HOUR_MS = 3_600_000

/** It expires an hour after the start of the test's clock. */
const tokenOf = (name: string): string => `${name}.3600.signature`
const codeOf = (outcome: Outcome<unknown>) => (outcome.error as BalsaError | undefined)?.code
const hang = () => new Promise<string>(() => {})

class WallClock extends ManualClock {
  timeOfDay(): number {
    return this.now()
  }
}

/** A client, and a cluster that accepts one token. */
class World {
  readonly clock = new WallClock()
  readonly cluster = new FakeCluster(this.clock)
  readonly client: BalsaClient
  valid = tokenOf('one')
  refusal = REFUSED
  source = (): string | Promise<string> => this.valid
  asks = 0
  #headers: Readonly<Record<string, string>> = {}

  constructor(tokenFile?: string) {
    const { clock, cluster } = this
    const { n1 } = cluster
    n1.handler = (request) => (this.isAccepted ? n1.serve(request) : this.refusal)
    cluster.transferLeadership = () => {
      // The token is withdrawn after the client has found the leader.
      this.valid = tokenOf('two')
      return this.isAccepted
        ? Promise.resolve({ leader: 'n2', term: 2 })
        : Promise.reject(new UnauthenticatedError('no'))
    }
    const getToken = () => (this.asks++, this.source())
    this.client = new BalsaClient(
      { endpoints: ['a:1', 'b:1', 'c:1'], login: tokenFile ? { tokenFile } : { getToken }, timeoutMs: 5000 },
      { connector: cluster, clock, random: () => 0, useHeaders: (headers) => void (this.#headers = headers) },
    )
  }

  static async warm(tokenFile?: string): Promise<World> {
    const world = new World(tokenFile)
    assert.ok((await world.put()).value)
    world.asks = 0
    world.cluster.n1.frames.length = 0
    return world
  }

  get isAccepted(): boolean {
    return this.#headers.authorization === `Bearer ${this.valid}`
  }

  async run<T>(call: Promise<T>, milliseconds = 100): Promise<Outcome<T>> {
    const outcome = new Outcome(call)
    await this.clock.advance(milliseconds)
    return outcome
  }

  put(milliseconds?: number) {
    return this.run(this.client.put('a', '1'), milliseconds)
  }

  /** Refuses the client's token, while its source does this. */
  withdraw(source = (): string | Promise<string> => tokenOf('one')): void {
    this.valid = tokenOf('two')
    this.source = source
  }

  async refuseWatches(milliseconds: number): Promise<void> {
    const message = watchResponse.encode({ revision: 0, events: [], error: this.refusal.error })
    for (let passed = 0; passed < milliseconds; passed += 100) {
      if (!this.isAccepted) this.cluster.watches.find(({ isOpen }) => isOpen)?.listener.message(message)
      await this.clock.advance(100)
    }
  }
}

describe('a call whose token is refused', () => {
  for (const refusal of [REFUSED, UNBOUND]) {
    it(`with ${refusal.error.code} is retried in its session, after one request for all callers`, async () => {
      const world = await World.warm()
      const { client, cluster } = world
      Object.assign(world, { refusal, valid: tokenOf('two') })
      assert.ok(
        (await world.run(Promise.all([client.put('a', '1'), client.get('a'), client.put('b', '1')]))).value,
      )
      assert.equal(world.asks, 1)
      const sent = cluster.n1.commands.map(({ session, sequence }) => [session, sequence])
      assert.deepEqual(sent.slice(2), sent.slice(0, 2))
    })
  }

  it('is retried if it was opening the session', async () => {
    const world = new World()
    await world.run(world.client.get('a'))
    world.valid = tokenOf('two')
    assert.ok((await world.put()).value)
  })

  it('is retried if it is unary', async () => {
    const world = await World.warm()
    assert.ok((await world.run(world.client.transferLeader())).value)
  })

  it('is retried only once', async () => {
    const world = await World.warm()
    world.withdraw(() => tokenOf(`wrong${world.asks}`))
    assert.equal(codeOf(await world.put()), 'UNAUTHENTICATED')
    assert.equal(world.cluster.n1.commands.length, 2)
  })

  it('fails promptly with the same token, and does not flood the source', async () => {
    const world = await World.warm()
    world.withdraw()
    for (let i = 0; i < 25; i++) assert.equal(codeOf(await world.put()), 'UNAUTHENTICATED')
    assert.equal(world.asks, 5)
  })

  it('fails with the refusal if the source hangs, which is later asked again', async () => {
    const world = await World.warm()
    world.source = hang
    assert.equal(codeOf(await world.run(world.client.transferLeader(), 5100)), 'UNAUTHENTICATED')
    assert.equal(codeOf(await world.put(5100)), 'UNAUTHENTICATED')
    world.source = () => world.valid
    await world.clock.advance(30_000)
    assert.ok((await world.put()).value)
  })

  it('is not sent again after it was aborted', async () => {
    const world = await World.warm()
    world.withdraw(() => new Promise((resolve) => world.clock.after(500, () => resolve(world.valid))))
    const stop = new AbortController()
    world.clock.after(100, () => stop.abort())
    assert.equal(
      codeOf(await world.run(world.client.put('a', '1', { signal: stop.signal }), 1000)),
      'ABORTED',
    )
    assert.equal(world.cluster.n1.commands.length, 1)
  })
})

describe('a source of tokens', () => {
  it('is not asked because of a missing permission', async () => {
    const world = await World.warm()
    world.refusal = error('PERMISSION_DENIED', { notExecuted: true })
    world.withdraw()
    assert.equal(codeOf(await world.put()), 'PERMISSION_DENIED')
    assert.equal(world.asks, 0)
  })

  it('is asked if a proxy refuses the stream', async () => {
    const world = await World.warm()
    world.cluster.n1.breakStreams({ code: status.UNAUTHENTICATED, details: 'Unauthorized' })
    await world.clock.settle()
    assert.equal(world.asks, 1)
  })

  it('is named if a lease is lost because it hangs', async () => {
    const world = await World.warm()
    const { n1 } = world.cluster
    n1.handler = () => result({ revision: 1, succeeded: true, lease: 1n })
    const { value: lease } = await world.run(world.client.lease({ ttlMs: 3000 }))
    n1.handler = () => REFUSED
    world.source = hang
    await world.clock.advance(3000)
    assert.match(String(lease!.signal.reason), /getToken has not returned/)
  })

  it('does not make the outcome of a write unknown when an idle client has lost token and session', async () => {
    const world = await World.warm()
    const { n1 } = world.cluster
    await world.clock.advance(HOUR_MS)
    world.source = () => new Promise((resolve) => world.clock.after(20, () => resolve('two.7200.signature')))
    n1.handler = () => {
      n1.handler = n1.defaultHandler
      return error('SESSION_EXPIRED', { notExecuted: true })
    }
    assert.ok((await world.put(200)).value)
  })

  it('is read every minute if it is a file, which may be empty or missing', async () => {
    const login = { tokenFile: join(temporaryDirectory(), 'token') }
    const { tokenFile } = login
    writeFileSync(tokenFile, tokenOf('one'))
    const world = await World.warm(tokenFile)
    const { authorization } = loginHeaders(login)
    for (const damage of [() => writeFileSync(tokenFile, ''), () => rmSync(tokenFile)]) {
      damage()
      await world.clock.advance(60_000)
      assert.ok((await world.put()).value)
      assert.equal(loginHeaders(login).authorization, authorization)
    }
    writeFileSync(tokenFile, (world.valid = tokenOf('two')))
    await world.clock.advance(60_000)
    assert.ok((await world.put()).value)
    assert.equal(world.cluster.n1.commands.length, 3, 'no write was refused or sent twice')
  })
})

describe('a watch whose token is refused', () => {
  it('resumes with a token that arrives a moment later, and fails if none does', async () => {
    const world = await World.warm()
    const { watches } = world.cluster
    const next = await world.run(world.client.watch({ key: 'a' }, { fromRevision: 7 }).byRevision().next())
    world.withdraw()
    await world.refuseWatches(1500)
    world.source = () => world.valid
    await world.refuseWatches(4000)
    assert.ok(world.isAccepted && !next.settled)
    assert.equal(watchRequest.decode(watches.at(-1)!.sent[0]!).revision, 7)
    watches.at(-1)!.listener.message(watchResponse.encode({ revision: 7, events: [], error: undefined }))

    world.valid = tokenOf('three')
    world.source = () => tokenOf(`wrong${world.asks}`)
    await world.refuseWatches(2900)
    assert.equal(next.settled, false)
    await world.refuseWatches(1000)
    assert.equal(codeOf(next), 'UNAUTHENTICATED')
  })
})
