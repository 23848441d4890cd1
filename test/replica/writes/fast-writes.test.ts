import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { KV_LIMITS } from '../../../src/kv/limits.ts'
import { HeldWrites } from '../../../src/replica/writes/nilext/held-writes.ts'
import type { Pending, PendingWrite } from '../../../src/replica/pending.ts'
import { HeartbeatNotes, LifecycleNotes } from '../../../src/replica/lifecycle/heartbeat-notes.ts'
import type { HoldListener } from '../../../src/replica/writes/fast-writes.ts'
import type { Message } from '../../../src/raft/messages.ts'
import type { CommandResult } from '../../../src/wire/types.ts'
import { EntryKind } from '../../../src/raft/types.ts'
import type { Holding } from '../../../src/wire/exchange/fast-writes.ts'
import { encodeCommand, encodeSessionChange, withUser } from '../../../src/wire/log/command.ts'
import { WHOLE_RANGE } from '../../../src/wire/keys/range.ts'
import { fastPut } from './nilext/support.ts'
import { heartbeat, heartbeatReply, readIndex } from '../../raft/support/messages.ts'
import { DriverFixture, RecordedRead, NO_CLOCKS } from '../support/driven.ts'

const NO_CONFLICT = { conflictIndex: 0, conflictTerm: 0 }
const THREE = ['n1', 'n2', 'n3']

/** Records what a client receives, in order. */
class Client {
  user: string | undefined = undefined
  readonly received: string[] = []
  readonly holdings: Holding[] = []
  session = 0

  request(id: number): Pending<CommandResult> {
    return {
      user: this.user,
      succeed: ({ session, revision }) => {
        this.session = session
        this.received.push(`${id} written at ${revision}`)
      },
      fail: ({ code }) => void this.received.push(`${id} refused: ${code}`),
      held: this.listener(id),
    }
  }

  listener(id: number): HoldListener {
    return (holding) => {
      if (holding !== undefined) this.holdings.push(holding)
      this.received.push(holding === undefined ? `${id} not held` : `${id} held`)
    }
  }

  write(id: number, session: number, key: string): PendingWrite {
    const fast = fastPut(session, id, key)
    return { request: this.request(id), kind: EntryKind.Command, data: fast.data, fast }
  }
}

describe('a follower', () => {
  async function following(): Promise<DriverFixture> {
    const driven = await DriverFixture.create(THREE)
    await driven.depose()
    return driven
  }

  it('holds a write for its leader once it is on disk, but not another with the same key', async () => {
    const driven = await following()
    const client = new Client()
    driven.log.held = true
    driven.driver.hold(fastPut(7, 1, 'a'), undefined, client.listener(1))
    driven.driver.hold(fastPut(8, 1, 'a'), undefined, client.listener(2))
    await driven.clock.settle()
    assert.deepEqual(client.received, ['2 not held'])
    driven.log.release()
    await driven.clock.settle()
    assert.deepEqual(client.received, ['2 not held', '1 held'])
    const { term } = driven.driver.status
    assert.deepEqual(client.holdings, [{ term, configuration: 0, rights: 0, quorum: 0 }])
    const { held } = await driven.log.open({ tailBytes: 0, anchorIndex: 0 })
    assert.equal(new HeldWrites(held).size, 1)
  })

  it('returns a write that its leader lacks with the next heartbeat reply, whatever else it sends first', async () => {
    const driven = await following()
    const { data } = fastPut(7, 1, 'a')
    driven.driver.hold(fastPut(7, 1, 'a'), undefined, () => {})
    await driven.clock.settle()
    await driven.clock.advance(1000)
    const notes = new HeartbeatNotes({
      raft: { commitIndex: 0 },
      lifecycle: new LifecycleNotes(),
      clocks: NO_CLOCKS,
      spaceGuard: driven.guard,
      fastWrites: driven.fastWrites,
      compaction: { hold() {} },
    })
    const withNotes = (...messages: Message[]): Message[] => {
      notes.addTo(messages)
      return messages
    }
    const to = { from: 'n1', to: 'n2', term: 1 }
    const append = { type: 'appendReply', ...to, success: true, matchIndex: 1, ...NO_CONFLICT } as const
    assert.deepEqual(withNotes(append), [append])
    const reply = { type: 'heartbeatReply', ...to, readContext: 0 } as const
    assert.deepEqual(withNotes(reply), [{ ...reply, held: [data] }])
  })

  it('holds nothing once it has voted for another leader', async () => {
    const driven = await following()
    const { term } = driven.driver.status
    driven.driver.receive([
      {
        type: 'vote',
        from: 'n3',
        to: 'n1',
        term: term + 1,
        lastLogIndex: 99,
        lastLogTerm: term,
        transfer: true,
      },
    ])
    await driven.clock.settle()
    const client = new Client()
    driven.driver.hold(fastPut(7, 1, 'a'), undefined, client.listener(1))
    await driven.clock.settle()
    assert.deepEqual(client.received, ['1 not held'])
  })
})

describe('a leader', () => {
  /** A leader that has committed, with the session of a client. */
  async function leading(
    voters?: string[],
  ): Promise<{ driven: DriverFixture; client: Client; session: number }> {
    const driven = await DriverFixture.leading(voters)
    const client = new Client()
    const data = encodeSessionChange({ type: 'open', ttlMs: 0 })
    driven.driver.write({ request: client.request(0), kind: EntryKind.Session, data })
    await driven.clock.settle()
    await driven.agree()
    client.received.length = 0
    return { driven, client, session: client.session }
  }

  it('reports holding a write once it is in the log on disk, and responds when it is applied', async () => {
    const { driven, client, session } = await leading()
    driven.log.held = true
    driven.driver.write(client.write(1, session, 'a'))
    await driven.clock.settle()
    assert.deepEqual(client.received, [])
    driven.log.release()
    await driven.clock.settle()
    assert.deepEqual(client.received, ['1 held', '1 written at 2'])
    assert.equal(client.holdings[0]?.quorum, 1)
  })

  it('does not hold a write while an earlier entry may end its session', async () => {
    const { driven, client, session } = await leading()
    driven.log.held = true
    const data = encodeSessionChange({ type: 'close', session })
    driven.driver.write({ request: client.request(1), kind: EntryKind.Session, data })
    driven.driver.write(client.write(2, session, 'a'))
    await driven.clock.settle()
    driven.log.release()
    await driven.clock.settle()
    assert.deepEqual(client.received, ['1 written at 1', '2 refused: SESSION_EXPIRED'])
  })

  it('does not hold a write while an earlier entry may revoke permission for it', async () => {
    const { driven, client, session } = await leading()
    driven.log.held = true
    const { data } = fastPut(session, 1, 'b')
    driven.driver.write({
      request: client.request(1),
      kind: EntryKind.Command,
      data,
      changesPermissions: true,
    })
    driven.driver.write(client.write(2, session, 'a'))
    await driven.clock.settle()
    driven.log.release()
    await driven.clock.settle()
    assert.deepEqual(client.received, ['1 written at 2', '2 written at 3'])
  })

  it("does not hold a write in another user's session: it is refused when applied", async () => {
    const { driven } = await leading()
    const client = new Client()
    const data = withUser(encodeSessionChange({ type: 'open', ttlMs: 0 }), 'bob')
    driven.driver.write({ request: client.request(0), kind: EntryKind.Session, data })
    await driven.clock.settle()
    const { session } = client
    // Bob's password has changed in the meantime.
    client.user = ''
    const fast = fastPut(session, 1, 'a')
    const command = { ...client.write(1, session, 'a'), data: withUser(fast.data, ''), fast }
    driven.driver.write(command)
    await driven.clock.settle()
    assert.deepEqual(client.received, ['0 written at 1', '1 refused: SESSION_EXPIRED'])
  })

  it('promises nothing to a session that has no room for the response', async () => {
    const { driven, client, session } = await leading()
    const operation = { type: 'put', key: Buffer.from('k'), value: Buffer.from('v') } as const
    for (let sequence = 1; sequence <= KV_LIMITS.maxResponsesPerSession; sequence++) {
      const data = encodeCommand({ session, sequence, firstUnacked: 1, operation })
      driven.driver.write({ request: client.request(sequence), kind: EntryKind.Command, data })
      if (sequence % 50 === 0) await driven.clock.settle()
    }
    await driven.clock.settle()
    client.received.length = 0
    driven.driver.write(client.write(5000, session, 'a'))
    await driven.clock.settle()
    assert.deepEqual(client.received, ['5000 refused: RESOURCE_EXHAUSTED'])
  })

  it("makes reads of all keys and of a lease's keys wait for all held writes", async () => {
    const { driven, client, session } = await leading(THREE)
    driven.driver.write(client.write(1, session, 'a'))
    await driven.clock.settle()
    assert.deepEqual(client.received, ['1 held'])
    const call = { keys: [], revision: 0, consistency: 'linearizable' } as const
    const leases = { leases: [7n], keys: true, renew: false }
    const range = { ...WHOLE_RANGE, from: Buffer.alloc(0), to: undefined }
    assert.ok(driven.fastWrites.entryBefore({ ...call, leases }) > 0)
    assert.ok(driven.fastWrites.entryBefore({ ...call, range }) > 0)
    assert.equal(driven.fastWrites.entryBefore({ ...call, leases: { ...leases, keys: false } }), 0)
  })

  it('delays reads of the key until the write is applied, and serves other reads immediately', async () => {
    const { driven, client, session } = await leading(THREE)
    driven.driver.write(client.write(1, session, 'a'))
    await driven.clock.settle()
    assert.deepEqual(client.received, ['1 held'])
    const appends = driven.takeSent()
    const [of, other] = [new RecordedRead('a'), new RecordedRead('b')]
    for (const read of [of, other]) driven.driver.read(read)
    await driven.clock.settle()
    for (const message of driven.takeSent()) {
      const { type, term } = message
      if (type !== 'heartbeat' || message.to !== 'n2') continue
      const { readContext } = message
      await driven.receive({ type: 'heartbeatReply', from: 'n2', to: 'n1', term, readContext })
    }
    assert.deepEqual([of.responses, other.responses], [[], [undefined]])
    await driven.agree(appends)
    assert.deepEqual(of.responses, ['v'])
  })

  it('gives followers a read index that covers the writes that it holds', async () => {
    const { driven, client, session } = await leading(THREE)
    driven.driver.write(client.write(1, session, 'a'))
    await driven.clock.settle()
    await driven.receive(readIndex())
    const reply = driven.takeSent().find((sent) => sent.type === 'readIndexReply')!
    // The write follows a stamp.
    assert.deepEqual([client.received, reply.index], [['1 held'], reply.leaderCommit + 2])
  })

  it('does not serve a read of a held key that is confirmed in the cycle in which it steps down', async () => {
    const { driven, client, session } = await leading(THREE)
    driven.driver.write(client.write(1, session, 'a'))
    await driven.clock.settle()
    const [held, other] = [new RecordedRead('a'), new RecordedRead('b')]
    for (const read of [held, other]) driven.driver.read(read)
    await driven.clock.settle()
    const { term, readContext } = driven.takeSent().findLast((sent) => sent.type === 'heartbeat')!
    await driven.receive(heartbeatReply({ term, readContext }), heartbeat({ from: 'n3', term: term + 1 }))
    assert.deepEqual([held.code, held.responses.length, other.responses], ['NOT_LEADER', 1, [undefined]])
  })

  it('refuses waiting reads when another node becomes leader: only that node knows the outcome', async () => {
    const { driven, client, session } = await leading(THREE)
    driven.driver.write(client.write(1, session, 'a'))
    await driven.clock.settle()
    const read = new RecordedRead('a')
    driven.driver.read(read)
    await driven.clock.settle()
    await driven.depose()
    assert.equal(read.code, 'NOT_LEADER')
  })
})
