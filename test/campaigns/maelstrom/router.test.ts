import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { MaelstromError, type Body } from '../../../src/tools/maelstrom/protocol.ts'
import { Router } from '../../../src/tools/maelstrom/router.ts'
import type { RoleStatus } from '../../../src/raft/boundary.ts'
import type { PendingWrite } from '../../../src/replica/pending.ts'
import { Store } from '../../../src/replica/store.ts'
import type { ErrorDetail } from '../../../src/wire/errors/error-detail.ts'
import { ManualClock } from '../../support/manual-clock.ts'

const LIMITS = { maxKeyBytes: 100, maxValueBytes: 100, maxRequestBytes: 1000 }
const WRITE: Body = { type: 'write', key: 'x', value: 1 }
const DONE = { type: 'write_ok' }

const SENT_BACK: ErrorDetail = {
  code: 'UNAVAILABLE',
  message: 'it does not lead',
  notExecuted: true,
  leader: undefined,
}

/** A router whose cluster is simulated by the test. */
class Harness {
  readonly clock = new ManualClock()
  readonly sent: [to: string, body: Body][] = []
  readonly responses: Body[] = []
  readonly writes: PendingWrite[] = []
  readonly router: Router
  #status: RoleStatus = { role: 'follower', term: 1, leader: undefined }

  constructor() {
    const never = (): void => assert.fail('nobody reads here')
    const store = new Store(
      { write: (call) => void this.writes.push(call), read: never, readApplied: never, hold: never },
      LIMITS,
    )
    this.router = new Router({
      ...{ self: 'n1', store, reads: 'index', clock: this.clock, leaderTimeoutMs: 100 },
      status: () => this.#status,
      send: (to, body) => void this.sent.push([to, body]),
    })
  }

  setLeader(leader: string | undefined): void {
    const role = leader === 'n1' ? 'leader' : 'follower'
    this.#status = { role, term: this.#status.term + 1, leader }
    this.router.statusChanged()
  }

  request(body: Body = WRITE): void {
    this.router.submit(body, (answer) => void this.responses.push(answer))
  }

  /** Delivers a reply from the node that received the last request. */
  reply(body: Body): void {
    const [to, request] = this.sent.at(-1)!
    this.router.handleReply(to, { ...body, in_reply_to: request.msg_id! })
  }

  get receivers(): readonly string[] {
    return this.sent.map(([to]) => to)
  }
}

describe('the router', () => {
  it('forwards to the leader and relays its response', () => {
    const stage = new Harness()
    stage.setLeader('n2')
    stage.request({ ...WRITE, msg_id: 7 })
    assert.deepEqual(stage.receivers, ['n2'])
    assert.deepEqual(stage.sent[0]![1].request, { ...WRITE, msg_id: 7 })
    stage.reply({ type: 'forward_ok', answer: DONE })
    stage.reply({ type: 'forward_ok', answer: DONE })
    assert.deepEqual(stage.responses, [DONE])
  })

  it('ignores responses from other nodes', () => {
    const stage = new Harness()
    stage.setLeader('n2')
    stage.request()
    stage.router.handleReply('n3', { type: 'forward_ok', in_reply_to: 1, answer: DONE })
    assert.deepEqual(stage.responses, [])
  })

  it('queues requests until there is a leader', async () => {
    const stage = new Harness()
    stage.request()
    await stage.clock.advance(50)
    stage.setLeader('n3')
    assert.deepEqual(stage.receivers, ['n3'])
    await stage.clock.advance(100)
    assert.deepEqual(stage.responses, [])
  })

  it('retries on the next leader when the previous one rejects the request', () => {
    const stage = new Harness()
    stage.setLeader('n2')
    stage.request()
    stage.reply({ type: 'forward_refused' })
    stage.setLeader('n3')
    assert.deepEqual(stage.receivers, ['n2', 'n3'])
    stage.reply({ type: 'forward_refused' })
    stage.setLeader('n1')
    stage.writes[0]!.request!.succeed({ revision: 1, succeeded: true, current: undefined, session: 0 })
    assert.deepEqual(stage.responses, [DONE])
  })

  it('fails with error 11 when no node accepts the request', async () => {
    const stage = new Harness()
    stage.request()
    for (let change = 0; change < 10; change++) {
      stage.setLeader(change % 2 === 0 ? 'n2' : 'n3')
      if (stage.responses.length === 0) stage.reply({ type: 'forward_refused' })
    }
    assert.equal(stage.responses[0]!.code, MaelstromError.TemporarilyUnavailable)
    assert.ok(stage.sent.length < 10)
    stage.setLeader(undefined)
    stage.request()
    await stage.clock.advance(100)
    assert.equal(stage.responses[1]!.code, MaelstromError.TemporarilyUnavailable)
  })

  it('does not retry a write unless the leader confirmed that it was not executed', async () => {
    const stage = new Harness()
    stage.setLeader('n2')
    stage.request()
    stage.setLeader('n3')
    await stage.clock.advance(10_000)
    assert.deepEqual(stage.receivers, ['n2'])
    assert.equal(stage.responses[0]!.code, MaelstromError.Timeout)
    stage.setLeader('n1')
    stage.request()
    stage.writes[0]!.request!.fail({ ...SENT_BACK, notExecuted: false })
    assert.equal(stage.responses[1]!.code, MaelstromError.Crash)
    assert.equal(stage.writes.length, 1)
  })

  it('rejects forwarded requests while it is not the leader', () => {
    const stage = new Harness()
    stage.router.serve({ type: 'forward', request: WRITE }, (answer) => void stage.responses.push(answer))
    stage.writes[0]!.request!.fail({ ...SENT_BACK, code: 'NOT_LEADER' })
    assert.deepEqual(stage.responses, [{ type: 'forward_refused' }])
    assert.deepEqual(stage.sent, [], 'one hop')
  })
})
