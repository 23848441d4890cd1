import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { LeaderHint } from '../../src/common/errors.ts'
import { refusedToken, unauthenticated } from '../../src/kv/access/identity.ts'
import { copyRefusal } from '../../src/kv/standby.ts'
import type { ApplyResult } from '../../src/kv/types.ts'
import { EntryKind, type LogEntry } from '../../src/raft/types.ts'
import { ReplicaEvents } from '../../src/replica/events.ts'
import type { PendingWrite } from '../../src/replica/pending.ts'
import { leadershipLost, notLeader, tooBusy, upgradeRequired } from '../../src/replica/refusals.ts'
import { Store } from '../../src/replica/store.ts'
import { KV_METHODS } from '../../src/requests/kv-methods.ts'
import type { PeerChannel } from '../../src/requests/peer-channels.ts'
import type { Method, Responder } from '../../src/requests/request.ts'
import { MIB } from '../../src/common/units.ts'
import { tagIn } from '../../src/rpc/caller-headers.ts'
import type { Caller, MessageStream } from '../../src/rpc/message-stream.ts'
import { status } from '../../src/rpc/status.ts'
import type { UnaryCall } from '../../src/rpc/unary-call.ts'
import { decodeCommand, encodeCommand } from '../../src/wire/log/command.ts'
import { type ErrorDetail, refusal } from '../../src/wire/errors/error-detail.ts'
import { decodeClientFrame } from '../../src/wire/exchange/frames.ts'
import { NO_BYTES } from '../../src/wire/encoding/protobuf.ts'
import type { Command, CommandResult } from '../../src/wire/types.ts'
import { commandOf, NO_SESSION } from '../../src/wire/unary/header.ts'
import { taggedSequence, withTag, type WriteTag } from '../../src/wire/log/write-tag.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { TestLog } from './support/applied.ts'
import { REQUESTS } from './support/requests.ts'
import { hostOf, LIMITS, type NodeDeps, unaryHandlers } from './support/router.ts'

type AnyMethod = Method<unknown, unknown>

const DONE: CommandResult = { revision: 9, succeeded: true, current: undefined, session: 0 }
const BROKEN = { code: status.UNAVAILABLE, details: 'the connection was lost' }
const REFUSED = 'UNAVAILABLE, not executed'
const UNKNOWN = 'UNAVAILABLE, unknown'
const WRITES = Object.values<AnyMethod>(KV_METHODS).filter(({ kind }) => kind !== 'read')

function bodyOf({ name, request }: AnyMethod): unknown {
  return name === 'CloseSession' ? { type: 'close', session: 1 } : request.decode(REQUESTS[name!][0]![1])
}

/** The node n2, at first a follower of n1. Its leaders never respond, and the test writes its log. */
class Origin {
  readonly clock = new ManualClock()
  readonly log = new TestLog()
  readonly host: ReturnType<typeof hostOf>
  /** The tags of the forwarded attempts. */
  readonly sent: WriteTag[] = []
  /** The writes that it has appended as leader. */
  readonly appended: PendingWrite[] = []
  readonly fences: { readonly tag: unknown; confirm(index: number): void }[] = []
  /** False while the leader is disconnected. */
  isConnected = true
  /** How many attempts were unary calls. */
  calls = 0
  readonly #events = new ReplicaEvents()
  readonly #breakers: (() => void)[] = []
  #leader: LeaderHint | undefined = { id: 'n1', clientAddress: '', term: 1 }
  #term = 1

  readonly #channel: PeerChannel = {
    address: '',
    close() {},
    call: (path, _request, _timeoutMs, listener, headers) => {
      assert.equal(path.endsWith('Tagged'), tagIn(new Map(headers)) !== undefined)
      this.calls++
      this.sent.push(tagIn(new Map(headers))!)
      this.#breakers.push(() => listener.failed(BROKEN, undefined))
      return { abort() {} }
    },
    stream: (path, listener) => {
      assert.ok(path.endsWith('Tagged'))
      this.#breakers.push(() => listener.closed(BROKEN))
      const send = (frame: Uint8Array): void => {
        for (const { id, tag } of decodeClientFrame(frame).requests)
          this.sent.push({ ...(tag ?? this.sent.at(-1)!), sequence: id })
      }
      return { send, unsentBytes: 0 } as MessageStream
    },
  }

  constructor(deps: NodeDeps = {}) {
    const write = (pending: PendingWrite): void => {
      if (this.#leader?.id !== 'n2')
        return pending.request!.fail(notLeader(this.host.replica.status, () => ''))
      pending.request!.index = this.log.index + 1
      this.appended.push(pending)
    }
    const never = (): void => assert.fail('nobody reads here')
    this.host = hostOf({
      id: 'n2',
      clock: this.clock,
      applied: this.log,
      events: this.#events,
      leader: () => this.#leader,
      store: new Store(
        { write, read: never, readApplied: never, hold: never },
        { ...LIMITS, maxRequestBytes: 1 << 23 },
      ),
      channels: { to: () => this.#channel },
      invoke: (_method, tag) =>
        new Promise((resolve) => this.fences.push({ tag, confirm: (index) => resolve(index as never) })),
      isConnectedTo: () => this.isConnected,
      ...deps,
    })
  }

  /** Returns the responses, which come later. */
  submit(method: AnyMethod = KV_METHODS.Put, caller: Caller = {}, body = bodyOf(method)): unknown[] {
    const responses: unknown[] = []
    const responder: Responder<unknown> = {
      leaderWaitMs: 5000,
      succeeded: (result) => void responses.push(result),
      failed: ({ code, notExecuted }) =>
        void responses.push(`${code}, ${notExecuted ? 'not executed' : 'unknown'}`),
    }
    this.host.router.submit(method, body, caller, responder)
    return responses
  }

  /** Submits a write, and breaks the connection once it is sent. */
  async lose(method?: AnyMethod, caller?: Caller): Promise<unknown[]> {
    const responses = this.submit(method, caller)
    await this.clock.settle()
    for (const run of this.#breakers.splice(0)) run()
    return responses
  }

  /** Calls `Kv.Put`. Returns the statuses of its failures. */
  callPut(deadline = Infinity): number[] {
    const codes: number[] = []
    const call = {
      request: REQUESTS.Put[0]![1],
      deadline,
      fail: ({ code }) => void codes.push(code),
    } as UnaryCall
    unaryHandlers(this.host.router, this.log, [KV_METHODS.Put]).get(KV_METHODS.Put.path)!(call)
    return codes
  }

  applyEntry(tag?: WriteTag, result: ApplyResult = DONE, term = this.#term): void {
    const data = tag === undefined ? NO_BYTES : withTag(NO_BYTES, tag)
    const entry = { kind: EntryKind.Command, index: this.log.index + 1, term, data } as LogEntry
    this.log.apply(entry.index)
    for (const listener of this.#events.applied.listeners) listener(entry, result)
  }

  follow(id: string | undefined): void {
    this.#leader = id === undefined ? undefined : { id, clientAddress: '', term: ++this.#term }
    for (const listener of this.#events.status.listeners) listener(this.host.replica.status)
  }

  /** Starts a term, applies its first entry, and leaves time for resends. */
  async elect(id: string): Promise<void> {
    this.follow(id)
    this.applyEntry(undefined, { ...DONE, revision: 1 })
    await this.clock.advance(50)
  }
}

for (const method of WRITES) {
  describe(`${method.name} without a response from the leader`, () => {
    // A node's own commands do not share the stream of its clients.
    for (const route of method.kind === 'command' ? ['stream', 'call'] : ['call']) {
      it(`is resent by ${route} once a later term shows that it was lost, until it is applied`, async () => {
        const node = new Origin()
        const responses = await node.lose(method, { isNode: route === 'call' && method.kind === 'command' })
        node.applyEntry({ ...node.sent[0]!, origin: 1 })
        await node.clock.advance(500)
        assert.equal(node.sent.length, 1)
        await node.elect('n3')
        node.applyEntry(node.sent[1])
        assert.deepEqual(responses, [])
        await node.elect('n1')
        assert.deepEqual([responses, node.sent.map(({ term }) => term)], [[DONE], [1, 2]])
        assert.deepEqual([node.host.observer.meter.resentWrites, node.clock.timerCount], [1, 0])
        assert.equal(node.calls, route === 'call' ? 2 : 0)
      })
    }

    for (const isApplied of [true, false]) {
      const outcome = isApplied ? 'gets its result from the log' : 'is resent'

      it(`${outcome} after a fence`, async () => {
        const node = new Origin()
        const responses = await node.lose(method)
        await node.clock.advance(100)
        assert.deepEqual(
          node.fences.map(({ tag }) => tag),
          node.sent,
        )
        node.fences[0]!.confirm(1)
        await node.clock.advance(100)
        assert.deepEqual([responses, node.sent.length], [[], 1])
        node.applyEntry(isApplied ? node.sent[0] : undefined)
        await node.clock.advance(100)
        assert.deepEqual([responses, node.sent.length], isApplied ? [[DONE], 1] : [[], 2])
      })

      it(`${outcome} at a deposed leader`, async () => {
        const node = new Origin()
        await node.elect('n2')
        const responses = node.submit(method)
        node.appended[0]!.request!.fail(leadershipLost('deposed'))
        node.follow(undefined)
        if (isApplied) node.applyEntry()
        await node.elect('n3')
        assert.deepEqual([responses, node.sent.length], isApplied ? [[DONE], 0] : [[], 1])
      })
    }

    const obstacles: Record<
      string,
      (node: Origin, caller: { cancelled: boolean; deadline: number }) => unknown
    > = {
      'a snapshot': (node) => node.log.apply(5),
      'a cancellation': (_node, caller) => (caller.cancelled = true),
      'its deadline': (_node, caller) => (caller.deadline = 0),
      'seven seconds': (node) => node.clock.spend(7000),
    }
    for (const [name, arise] of Object.entries(obstacles)) {
      it(`has an unknown outcome after ${name}`, async () => {
        const [node, caller] = [new Origin(), { cancelled: false, deadline: Infinity }]
        const responses = await node.lose(method, caller)
        arise(node, caller)
        await node.clock.advance(25)
        await node.elect('n3')
        assert.deepEqual([responses, node.sent.length, node.clock.timerCount], [[UNKNOWN], 1, 0])
      })
    }
  })

  describe(`${method.name} with a tag`, () => {
    const tag = { term: 2, origin: 2 ** 48 - 1, sequence: 2 ** 40 }

    it('has it in its entry if a node sent it, but not if a client did', async () => {
      const node = new Origin()
      await node.elect('n2')
      const body = bodyOf(method)
      node.submit(method, { forwarded: true, tag })
      node.submit(method, {}, method.request.decode(withTag(method.request.encode(body), tag)))
      if (method.kind === 'command') {
        const bytes = withTag(encodeCommand(body as Command), tag)
        const responder = { succeeded() {}, failed: ({ message }: ErrorDetail) => assert.fail(message) }
        node.host.router.submit(method, decodeCommand(bytes), {}, responder, 1, bytes)
      }
      assert.deepEqual(
        node.appended.map(({ data }) => taggedSequence(data, tag.origin)),
        method.kind === 'command' ? [tag.sequence, 0, 0] : [tag.sequence, 0],
      )
    })

    it('waits until the leader is connected', async () => {
      const node = new Origin()
      node.isConnected = false
      const responses = node.submit(method)
      await node.clock.advance(100)
      assert.equal(node.sent.length, 0)
      node.isConnected = true
      await node.clock.advance(25)
      assert.deepEqual([responses, node.sent.map(({ term }) => term)], [[], [1]])
    })
  })
}

describe('a write in doubt', () => {
  it("gets its entry's refusal", async () => {
    const node = new Origin()
    const responses = await node.lose()
    node.applyEntry(node.sent[0], refusal('PERMISSION_DENIED', 'no'))
    await node.elect('n3')
    assert.deepEqual([responses, node.sent.length], [['PERMISSION_DENIED, not executed'], 1])
  })

  it('gets its result if its entry follows a snapshot', async () => {
    const node = new Origin()
    const responses = await node.lose()
    node.log.apply(5)
    node.applyEntry(node.sent[0])
    await node.elect('n3')
    assert.deepEqual(responses, [DONE])
  })

  it('is not resent if its caller gives up during a password check', async () => {
    const caller = { cancelled: false }
    const userOf = async (): Promise<undefined> => void (caller.cancelled = node.sent.length > 0)
    const node: Origin = new Origin({ callers: { userOf, hasToken: () => false } })
    const responses = await node.lose(KV_METHODS.Put, caller)
    await node.elect('n3')
    assert.deepEqual([responses, node.sent.length], [[REFUSED], 1])
  })

  it('is not resent if it is an administrative call', async () => {
    assert.deepEqual(await new Origin().lose({ ...KV_METHODS.Put, kind: 'other' }), [UNKNOWN])
  })
})

describe('a canceled write whose outcome is needed', () => {
  async function cancelAt(role: string): Promise<{ node: Origin; responses: unknown[] }> {
    const node = new Origin()
    if (role === 'leader') await node.elect('n2')
    const caller = { cancelled: false, needsOutcome: true }
    const responses = await node.lose(KV_METHODS.Put, caller)
    caller.cancelled = true
    node.follow(undefined)
    node.appended[0]?.request!.fail(leadershipLost('deposed'))
    return { node, responses }
  }

  for (const role of ['follower', 'leader']) {
    for (const isApplied of [true, false]) {
      it(`${isApplied ? 'gets its result' : 'is not resent'} at a ${role}, even after a long outage`, async () => {
        const { node, responses } = await cancelAt(role)
        await node.clock.advance(20_000)
        if (isApplied) node.applyEntry(node.sent[0])
        await node.elect('n3')
        assert.deepEqual(responses, [isApplied ? DONE : REFUSED])
        assert.deepEqual([node.sent.length + node.appended.length, node.clock.timerCount], [1, 0])
      })
    }
  }
})

describe('without a leader', () => {
  for (const [needsLeader, limitMs] of [
    [false, 7000],
    [true, 3000],
  ] as const) {
    it(`a write ${needsLeader ? 'with' : 'without'} hasleader fails after ${limitMs} ms, and is refused only if unsent`, async () => {
      const node = new Origin()
      const sent = await node.lose(KV_METHODS.Put, { needsLeader })
      node.follow(undefined)
      const unsent = node.submit(KV_METHODS.Put, { needsLeader })
      await node.clock.advance(limitMs - 1)
      assert.deepEqual([sent, unsent], [[], []])
      await node.clock.advance(25)
      assert.deepEqual([sent, unsent], [[UNKNOWN], [REFUSED]])
      assert.deepEqual(node.submit(KV_METHODS.Put, { needsLeader }), needsLeader ? [REFUSED] : [])
    })
  }

  it('a Kv call is refused just before its deadline', async (t) => {
    const node = new Origin()
    t.mock.method(Date, 'now', () => node.clock.now())
    node.follow(undefined)
    const codes = node.callPut(Date.now() + 500)
    await node.clock.advance(375)
    assert.deepEqual(codes, [])
    await node.clock.advance(25)
    assert.deepEqual(codes, [status.UNAVAILABLE])
  })

  it('a small node forwards a whole burst, because its leader may accept it', async () => {
    const node = new Origin({ config: { memory: 256 * MIB } })
    await node.clock.advance(5000)
    const put = commandOf(NO_SESSION, { type: 'put', key: Buffer.from('k'), value: Buffer.alloc(MIB) })
    assert.deepEqual(Array.from({ length: 40 }, () => node.submit(KV_METHODS.Put, {}, put)).flat(), [])
  })

  it('a deposed leader whose own writes fill the limit still forwards a burst', async () => {
    const node = new Origin({ config: { memory: 256 * MIB } })
    await node.clock.advance(5000)
    await node.elect('n2')
    const put = commandOf(NO_SESSION, { type: 'put', key: Buffer.from('k'), value: Buffer.alloc(MIB) })
    for (let i = 0; i < 16; i++) node.submit(KV_METHODS.Put, {}, put)
    for (const { request } of node.appended) request!.fail(leadershipLost('deposed'))
    node.follow('n3')
    await node.clock.advance(999)
    assert.deepEqual(node.submit(), [])
    await node.clock.advance(1)
    assert.deepEqual(node.submit(), [`${tooBusy().code}, not executed`])
  })

  for (const bytes of [MIB / 8, MIB]) {
    it(`a small node forwards 16 MiB in writes of ${bytes} bytes to a leader that hangs`, async () => {
      const node = new Origin({ config: { memory: 256 * MIB } })
      const put = commandOf(NO_SESSION, { type: 'put', key: Buffer.from('k'), value: Buffer.alloc(bytes) })
      const sent = Array.from({ length: (16 * MIB) / bytes }, () => node.submit(KV_METHODS.Put, {}, put))
      await node.clock.advance(1000)
      assert.deepEqual([sent.flat(), await node.lose()], [[], [`${tooBusy().code}, not executed`]])
      assert.equal(Math.round(node.host.router.memoryUse.forwardedBytes / MIB), 16)
      await node.clock.advance(8000)
      assert.deepEqual([node.host.router.memoryUse.forwardedBytes, node.submit()], [0, []])
    })
  }

  for (const [count, bytes, config] of [
    [16_384, 1, {}],
    [64, MIB, {}],
    [8192, 1, { memory: 256 * MIB }],
    [8, MIB, { memory: 256 * MIB }],
    [20, MIB, { memory: 256 * MIB, maxWaitingBytes: 20 * MIB }],
  ] as const) {
    it(`at most ${count} writes of ${bytes} bytes wait`, async () => {
      const [node, caller] = [new Origin({ config }), { cancelled: false }]
      node.follow(undefined)
      const put = commandOf(NO_SESSION, { type: 'put', key: Buffer.from('k'), value: Buffer.alloc(bytes) })
      const held = Array.from({ length: count }, () => node.submit(KV_METHODS.Put, caller, put))
      await node.clock.advance(25)
      assert.deepEqual([held.flat(), node.submit()], [[], [`${tooBusy().code}, not executed`]])
      caller.cancelled = true
      await node.clock.advance(25)
      assert.deepEqual([held.flat().length, node.submit()], [count, []])
    })
  }
})

describe('a Kv call does not wait', () => {
  const failing = (error: ErrorDetail): NodeDeps => ({
    store: { write: (_command, request) => request.fail(error) },
  })
  const finding = { kind: 'connected', node: 'n2', cause: 'notMember' } as const
  const causes: Record<string, NodeDeps> = {
    'for an upgrade': failing(upgradeRequired()),
    "for an issuer's keys": failing(unauthenticated(refusedToken('no keys', true))),
    "for a standby's copy": failing(copyRefusal({ following: { copyingAfter: NO_BYTES } } as never)!),
    'at a removed node': { servingGuard: { refusal: { ...refusal('UNAVAILABLE', 'removed'), finding } } },
  }
  for (const [name, deps] of Object.entries(causes)) {
    it(name, () => {
      const node = new Origin(deps)
      node.follow(undefined)
      assert.deepEqual(node.callPut(), [status.UNAVAILABLE])
    })
  }
})
