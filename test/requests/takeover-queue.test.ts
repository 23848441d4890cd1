import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type CallerIdentity, REVOKED_TOKEN } from '../../src/kv/access/identity.ts'
import type { RoleStatus } from '../../src/raft/boundary.ts'
import { KV_METHODS } from '../../src/requests/kv-methods.ts'
import type { Request } from '../../src/requests/request.ts'
import { MAX_QUEUED_REQUESTS } from '../../src/requests/request-queue.ts'
import type { Caller } from '../../src/rpc/message-stream.ts'
import type { ErrorDetail } from '../../src/wire/errors/error-detail.ts'
import { commandOf, NO_SESSION } from '../../src/wire/unary/header.ts'
import { ManualClock } from '../support/manual-clock.ts'
import { hostOf } from './support/router.ts'
import { ReplicaEvents } from '../../src/replica/events.ts'

const LEADER: RoleStatus = { role: 'leader', term: 2, leader: 'n1' }
const SUCCESSOR: RoleStatus = { role: 'candidate', term: 2, leader: undefined, transferring: true }
const DELETE = commandOf(NO_SESSION, { type: 'delete', key: Buffer.from('a') })

/** A node whose unapplied entries from term 1 revoke ann's token. */
class Node {
  readonly clock = new ManualClock()
  readonly events = new ReplicaEvents()
  readonly applied = { term: 1 }
  readonly written: [id: number, user: CallerIdentity][] = []
  readonly errors: string[] = []
  status = LEADER
  isStopping = false
  staleUser: string | Promise<string> = 'ann'
  readonly #host = hostOf({
    clock: this.clock,
    events: this.events,
    store: { write: (_command, request) => void this.written.push([(request as Request).id, request.user]) },
    callers: {
      userOf: () => (this.applied.term === 1 ? this.staleUser : REVOKED_TOKEN),
      hasToken: () => true,
    },
  })

  constructor() {
    Object.defineProperties(this.#host.replica, {
      status: { get: () => this.status },
      isStopping: { get: () => this.isStopping },
      machine: { value: this },
    })
  }

  write(id: number, caller: Caller = { authorization: 'Bearer token' }, command = DELETE): void {
    const responder = { succeeded: () => {}, failed: ({ code }: ErrorDetail) => void this.errors.push(code) }
    this.#host.router.submit(KV_METHODS.Delete, command, caller, responder, id)
  }
}

describe('a node that takes over as leader', () => {
  for (const status of [LEADER, SUCCESSOR])
    it(`authenticates the writes that it gets as ${status.role} once it has caught up, in order`, async () => {
      const node = new Node()
      node.status = status
      node.write(1)
      await node.clock.advance(100)
      node.status = LEADER
      node.applied.term = 2
      node.write(2)
      await node.clock.advance(100)
      node.write(3)
      assert.deepEqual(
        node.written,
        [1, 2, 3].map((id) => [id, REVOKED_TOKEN]),
      )
    })

  it('holds a write whose check was still running when it was elected', async () => {
    const node = new Node()
    node.status = { ...LEADER, role: 'follower' }
    node.staleUser = Promise.resolve('ann')
    node.write(1)
    node.status = LEADER
    await node.staleUser
    node.applied.term = 2
    await node.clock.advance(100)
    assert.deepEqual(node.written, [[1, REVOKED_TOKEN]])
  })

  it('leaves waiting writes for the store to refuse if it steps down or stops', async () => {
    for (const change of [{ status: { ...LEADER, role: 'follower' } }, { isStopping: true }]) {
      const node = new Node()
      node.write(1)
      Object.assign(node, change)
      await node.clock.advance(100)
      assert.equal(node.written.length, 1)
    }
  })

  for (const [event, change] of [
    ['advanced', { applied: { term: 2 } }],
    ['status', { status: { ...LEADER, role: 'follower' } }],
    ['stopping', { isStopping: true }],
  ] as const)
    it(`releases writes right after the event "${event}", and stops listening`, async () => {
      const node = new Node()
      const topic = node.events[event]
      const before = topic.listeners.length
      node.write(1)
      Object.assign(node, change)
      for (const listener of topic.listeners) listener(node.status)
      assert.equal(node.written.length, 0)
      await node.clock.settle()
      assert.deepEqual([node.written.length, topic.listeners.length], [1, before])
    })

  it("limits the size of writes that arrive decoded, as from etcd's API", () => {
    const node = new Node()
    const large = commandOf(NO_SESSION, { type: 'delete', key: Buffer.alloc(2 ** 20) })
    for (let id = 0; id <= 64; id++) node.write(id, undefined, large)
    assert.deepEqual(node.errors, ['RESOURCE_EXHAUSTED'])
  })

  it('holds a limited number of writes, and none without a password or token', () => {
    const node = new Node()
    for (let id = 0; id <= MAX_QUEUED_REQUESTS; id++) node.write(id)
    node.write(1, { peerName: 'ann' })
    assert.deepEqual([node.errors, node.written], [['RESOURCE_EXHAUSTED'], [[1, 'ann']]])
  })
})
