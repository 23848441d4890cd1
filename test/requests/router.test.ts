import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { LeaderHint } from '../../src/common/errors.ts'
import { AccessControl } from '../../src/kv/access/access-control.ts'
import { INVALID_LOGIN, type CallerIdentity } from '../../src/kv/access/identity.ts'
import type { Pending, PendingRead } from '../../src/replica/pending.ts'
import type { CallListener } from '../../src/rpc/channel.ts'
import type {
  Caller,
  IncomingListener,
  IncomingStream,
  MessageListener,
} from '../../src/rpc/message-stream.ts'
import { status } from '../../src/rpc/status.ts'
import { Callers } from '../../src/requests/callers.ts'
import { ExchangeService } from '../../src/api/balsa/exchange/service.ts'
import { KV_METHODS, methodOfWrite } from '../../src/requests/kv-methods.ts'
import type { PeerChannel } from '../../src/requests/peer-channels.ts'
import type { Responder } from '../../src/requests/request.ts'
import type { Router } from '../../src/requests/router.ts'
import { encodeCommand } from '../../src/wire/log/command.ts'
import { type ErrorDetail, refusal } from '../../src/wire/errors/error-detail.ts'
import { encodeClientFrame, encodeClientHello } from '../../src/wire/exchange/frames.ts'
import { hashPassword } from '../../src/wire/access/access-control.ts'
import { forwardMethod, taggedPath } from '../../src/wire/services.ts'
import type { Command, CommandResult, Operation } from '../../src/wire/types.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { until } from '../support/until.ts'
import { TestLog } from './support/applied.ts'
import { CLUSTER, hostOf, routerOf } from './support/router.ts'
import type { RequestObserver } from '../../src/telemetry/observer.ts'

const LEADER: LeaderHint = { id: 'n1', clientAddress: '', term: 3 }
const DONE: CommandResult = { revision: 9, succeeded: true, current: undefined, session: 0 }
const BROKEN = { code: status.UNAVAILABLE, details: 'the connection was lost' }
const key = Buffer.from('k')
const PUT: Operation = { type: 'put', key, value: key }

const commandOf = (operation: Operation): Command => ({ session: 0, sequence: 0, firstUnacked: 0, operation })

/** Records every response to one request. */
class Outcome implements Responder<unknown> {
  readonly responses: string[] = []
  /** As in etcd's API, whose requests are retried most readily. */
  readonly leaderWaitMs = 5000

  succeeded(): void {
    this.responses.push('ok')
  }

  failed({ code, notExecuted }: ErrorDetail): void {
    this.responses.push(`${code}, ${notExecuted ? 'not executed' : 'unknown'}`)
  }
}

/** The leader's end of a stream. */
class Incoming implements IncomingStream {
  readonly unsentBytes = 0
  readonly congested = false
  readonly full = false
  listener!: IncomingListener
  send: (frame: Uint8Array) => void = () => {}
  listen = (listener: IncomingListener): void => void (this.listener = listener)
  end(): void {}
  fail = (): void => assert.fail('the stream is valid')
  abort(): void {}
  pause(): void {}
  resume(): void {}
}

/** The leader n1, whose writes wait for the test, and its follower n2. Frames arrive as soon as they are sent. */
class Pair {
  readonly clock = new ManualClock()
  readonly writes: Pending<CommandResult>[] = []
  readonly frames: Uint8Array[] = []
  readonly streams: MessageListener[] = []
  readonly streamPaths: string[] = []
  readonly calls: { path: string; listener: CallListener }[] = []
  readonly commits: [term: number, index: number][] = []
  readonly leaderLog = new TestLog()
  readonly followerLog = new TestLog()
  hint: LeaderHint | undefined = LEADER
  isConnected = true
  certified: string[] | undefined = ['n2']

  readonly leader = hostOf({
    ...{ clock: this.clock, applied: this.leaderLog, leader: () => LEADER },
    store: { write: (_command, request) => void this.writes.push(request) },
    callers: { userOf: ({ authorization, peerName }) => authorization ?? peerName, hasToken: () => false },
  })
  readonly exchanges = new ExchangeService(this.leader)

  readonly #channel: PeerChannel = {
    address: '',
    close() {},
    call: (path, _request, _timeoutMs, listener) => {
      this.calls.push({ path, listener })
      return { abort() {} }
    },
    stream: (path, listener) => {
      this.streamPaths.push(path)
      this.streams.push(listener)
      const send = (frame: Uint8Array): void => listener.message(frame)
      const incoming = Object.assign(new Incoming(), { certified: this.certified, peerName: 'n2', send })
      this.exchanges.handleForwarded(incoming)
      return Object.assign(new Incoming(), {
        send: (frame: Uint8Array) => {
          this.frames.push(frame)
          incoming.listener.message(frame)
        },
      })
    },
  }

  readonly follower = routerOf({
    ...{ id: 'n2', clock: this.clock, applied: this.followerLog, leader: () => this.hint },
    store: { write: (_command, request) => request.fail(refusal('ABORTED', 'executed at n2')) },
    channels: { to: () => this.#channel },
    isConnectedTo: () => this.isConnected,
    learnCommit: (term, index) => void this.commits.push([term, index]),
  })

  /** Writes through the follower. Returns the responses, which come later. */
  write(caller: Caller = {}, operation = PUT, leaderWaitMs = 5000): string[] {
    const outcome = Object.assign(new Outcome(), { leaderWaitMs })
    this.follower.submit(methodOfWrite(operation), commandOf(operation), caller, outcome)
    return outcome.responses
  }

  get users(): CallerIdentity[] {
    return this.writes.map(({ user }) => user)
  }

  /** The failures that both nodes have counted. */
  get failures(): string[] {
    return [this.leader.router, this.follower].flatMap(failuresAt)
  }
}

function failuresAt(router: Router): string[] {
  const observer = router.observer as RequestObserver
  return [...observer.meter.failures].flatMap(([code, { notExecuted, unknown }]) =>
    Array<string>(notExecuted + unknown).fill(code),
  )
}

describe('writes that a follower forwards', () => {
  it('share a frame if they arrive in one turn, each with its own caller and response', async () => {
    const pair = new Pair()
    const outcomes = [{ authorization: 'Bearer ann' }, { peerName: 'bob' }, {}].map((caller) =>
      pair.write(caller),
    )
    await pair.clock.settle()
    assert.deepEqual([pair.frames.length, pair.users], [1, ['Bearer ann', 'bob', undefined]])
    pair.writes[1]!.fail(refusal('PERMISSION_DENIED', 'no'))
    pair.writes[2]!.succeed(DONE)
    await pair.clock.settle()
    assert.deepEqual(outcomes, [[], ['PERMISSION_DENIED, not executed'], ['ok']])
    pair.write()
    await pair.clock.settle()
    assert.deepEqual(
      [pair.frames.length, pair.streamPaths, pair.calls],
      [2, [taggedPath(forwardMethod.path)], []],
    )
  })

  it('have no certificate name if the follower has no certificate itself', async () => {
    const pair = new Pair()
    pair.certified = undefined
    pair.write({ peerName: 'root' })
    pair.write({ authorization: 'Bearer ann' })
    await pair.clock.settle()
    assert.deepEqual(pair.users, [undefined, 'Bearer ann'])
  })

  it("return the leader's commit index, and wait until the follower has applied it", async () => {
    const pair = new Pair()
    const responses = pair.write()
    await pair.clock.settle()
    pair.leaderLog.apply(7)
    pair.writes[0]!.succeed(DONE)
    await pair.clock.settle()
    pair.followerLog.apply(6)
    assert.deepEqual([pair.commits, responses], [[[LEADER.term, 7]], []])
    pair.followerLog.apply(7)
    await pair.clock.advance(10_000)
    assert.deepEqual([responses, pair.failures], [['ok'], []])
    for (const { observer } of [pair.leader.router, pair.follower])
      assert.equal((observer as RequestObserver).meter.countOf('Put'), 1)
  })

  it('time out once if the follower does not apply them', async () => {
    const pair = new Pair()
    const responses = pair.write()
    await pair.clock.settle()
    pair.leaderLog.apply(7)
    pair.writes[0]!.succeed(DONE)
    await pair.clock.settle()
    await pair.clock.advance(5000)
    pair.followerLog.apply(7)
    pair.streams[0]!.closed(BROKEN)
    assert.deepEqual([responses, pair.failures], [['TIMEOUT, unknown'], ['TIMEOUT']])
  })

  it('have an unknown outcome if the stream breaks after they were sent and the log shows nothing, and are retried if they were not sent', async () => {
    const pair = new Pair()
    const sent = pair.write({ peerName: 'sent' })
    await pair.clock.settle()
    const retried = pair.write({ peerName: 'retried' })
    pair.streams[0]!.closed(BROKEN)
    await pair.clock.advance(1000)
    assert.deepEqual([pair.users, pair.streams.length], [['sent', 'retried'], 2])
    pair.writes[1]!.succeed(DONE)
    await pair.clock.advance(10_000)
    assert.deepEqual([sent, retried], [['UNAVAILABLE, unknown'], ['ok']])
    assert.equal((pair.follower.observer as RequestObserver).meter.countOf('Put'), 2)
    assert.deepEqual(pair.failures, ['UNAVAILABLE'])
  })

  it('have no tag if their callers do not wait for a leader, and then fail as soon as the stream breaks', async () => {
    const pair = new Pair()
    const sent = pair.write({ peerName: 'sent' }, PUT, 0)
    await pair.clock.settle()
    const unsent = pair.write({ peerName: 'unsent' }, PUT, 0)
    pair.streams[0]!.closed(BROKEN)
    await pair.clock.settle()
    assert.deepEqual([sent, unsent], [['UNAVAILABLE, unknown'], ['UNAVAILABLE, not executed']])
    await pair.clock.advance(10_000)
    assert.deepEqual([pair.users, pair.streamPaths], [['sent'], [forwardMethod.path]])
    assert.equal((pair.follower.observer as RequestObserver).meter.countOf('Put'), 2)
    assert.deepEqual(pair.failures, ['UNAVAILABLE', 'UNAVAILABLE'])
  })

  it('run at the follower if the leader has handed over to it meanwhile', async () => {
    const pair = new Pair()
    const responses = pair.write()
    await pair.clock.settle()
    pair.hint = { id: 'n2', clientAddress: '', term: 4 }
    pair.writes[0]!.fail({ ...refusal('NOT_LEADER', 'n2 leads'), leader: pair.hint })
    await pair.clock.settle()
    assert.deepEqual([responses, pair.writes.length], [['ABORTED, not executed'], 1])
    assert.deepEqual(failuresAt(pair.follower), ['ABORTED'])
  })

  it('are unary calls if they are large, or if they cannot wait for a leader that is not connected', async () => {
    const pair = new Pair()
    const large = pair.write({}, { type: 'put', key, value: Buffer.alloc(256 * 1024) })
    pair.isConnected = false
    const small = pair.write({}, PUT, 0)
    await pair.clock.settle()
    const { path, response } = KV_METHODS.Put
    assert.deepEqual([pair.calls.map((call) => call.path), pair.streams], [[taggedPath(path), path], []])
    pair.calls[0]!.listener.failed(BROKEN, undefined)
    pair.calls[1]!.listener.succeeded(response.encode(DONE), undefined)
    await pair.clock.advance(10_000)
    assert.deepEqual([large, small, pair.calls.length], [['UNAVAILABLE, unknown'], ['ok'], 2])
  })

  it('count as a failure on only one node, whichever detects it', async () => {
    const pair = new Pair()
    const outcomes = [pair.write(), pair.write({}, { type: 'compact', revision: 99 })]
    await pair.clock.settle()
    pair.writes[0]!.fail(refusal('PERMISSION_DENIED', 'no'))
    pair.writes[1]!.succeed({ ...DONE, succeeded: false })
    await pair.clock.settle()
    assert.deepEqual(outcomes, [['PERMISSION_DENIED, not executed'], ['INVALID_ARGUMENT, not executed']])
    assert.deepEqual(pair.failures, ['PERMISSION_DENIED', 'INVALID_ARGUMENT'])
  })
})

describe('credentials in a frame', () => {
  for (const handler of ['handle', 'handleRelayed'] as const) {
    it(`are ignored on a client's stream (${handler})`, () => {
      const pair = new Pair()
      const body = { type: 'command', command: encodeCommand(commandOf(PUT)) } as const
      for (const peerName of ['ann', undefined]) {
        const client = Object.assign(new Incoming(), { peerName, certified: ['ann'] })
        pair.exchanges[handler](client)
        client.listener.message(
          encodeClientHello({ protocolMin: 1, protocolMax: 1, forward: false, clusterId: CLUSTER }),
        )
        client.listener.message(
          encodeClientFrame([
            { id: 1, body, peerName: 'root' },
            { id: 2, body, authorization: 'Bearer root' },
          ]),
        )
      }
      assert.deepEqual(pair.users, ['ann', 'ann', undefined, undefined])
    })
  }
})

describe('a read at a follower that was behind when it authenticated the caller', () => {
  const hashes = Promise.all([hashPassword('right'), hashPassword('other')])

  /** Returns the users as whom the read was executed and its responses, if ann's stored password changes while it waits. */
  async function readAcross(before: Uint8Array | undefined, after: Uint8Array): Promise<unknown[]> {
    const rightsWith = (password: Uint8Array | undefined): AccessControl => {
      const users = password === undefined ? [] : [{ name: 'ann', password, roles: [] }]
      return new AccessControl({ enabled: true, changes: 1, roles: [], users })
    }
    const source = { accessControl: rightsWith(before) }
    const applied = new TestLog()
    const users: CallerIdentity[] = []
    const read = (request: PendingRead): void => {
      users.push(request.user)
      source.accessControl = rightsWith(after)
      applied.apply(applied.index + 1)
      request.confirmedAt = 1
      if (request.user === 'ann') request.succeed({ revision: 1, entries: [] })
      else request.fail(refusal('UNAUTHENTICATED', 'no'))
    }
    const router = routerOf({ applied, callers: new Callers(source), store: { read } })
    const outcome = new Outcome()
    const caller = { authorization: `Basic ${btoa('ann:right')}` }
    router.submit(KV_METHODS.Get, { keys: [key], consistency: 'linearizable', revision: 0 }, caller, outcome)
    await until('a response', () => outcome.responses.length > 0)
    assert.equal((router.observer as RequestObserver).meter.countOf('Get'), 1)
    return [users, outcome.responses, failuresAt(router)]
  }

  it('fails if the password was changed meanwhile', async () => {
    const [right, other] = await hashes
    assert.deepEqual(await readAcross(right, other), [
      ['ann', INVALID_LOGIN],
      ['UNAUTHENTICATED, not executed'],
      ['UNAUTHENTICATED'],
    ])
  })

  it('succeeds if the user was added meanwhile', async () => {
    const [right] = await hashes
    assert.deepEqual(await readAcross(undefined, right), [[undefined, 'ann'], ['ok'], []])
  })

  it('is executed once if the user is the same', async () => {
    const [right] = await hashes
    assert.deepEqual(await readAcross(right, right), [['ann'], ['ok'], []])
  })
})
