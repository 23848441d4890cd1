import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { EntryKind, LOG_START } from '../../../src/raft/types.ts'
import { sealEntries } from '../../../src/wire/log/entry.ts'
import { WHOLE_RANGE } from '../../../src/wire/keys/range.ts'
import type { ReadResponse } from '../../../src/wire/keys/reads.ts'
import { append, heartbeat, readIndexReply } from '../../raft/support/messages.ts'
import { DriverFixture, IGNORED, RecordedRead, RecordedWrite } from '../support/driven.ts'

const THREE = ['n1', 'n2', 'n3']
const PUTS = ['a', 'b'].map((key) => ({ kind: EntryKind.Command, data: new RecordedWrite(key).data }))
const ENTRIES = sealEntries(LOG_START, 1, PUTS)

async function following(): Promise<DriverFixture> {
  const driven = await DriverFixture.create(THREE)
  await driven.depose()
  driven.takeSent()
  return driven
}

/** Has the leader reply to the only message sent to it, a read index request. */
async function replyWith(driven: DriverFixture, index: number): Promise<void> {
  await driven.clock.settle()
  const [request, ...others] = driven.takeSent()
  assert.ok(request?.type === 'readIndex' && others.length === 0)
  await driven.receive(readIndexReply({ context: request.context, index, leaderCommit: index }))
}

describe("a follower's driver", () => {
  it('sends one request for all reads in a turn, and serves them once it has applied the index', async () => {
    const driven = await following()
    const reads = [new RecordedRead('a'), new RecordedRead('b')]
    for (const read of reads) driven.driver.read(read)
    await replyWith(driven, 2)
    await driven.receive(append({ entries: ENTRIES.slice(0, 1) }))
    assert.deepEqual(
      reads.map(({ responses }) => responses),
      [[], []],
    )
    await driven.receive(append({ after: ENTRIES[0]!, entries: ENTRIES.slice(1) }))
    assert.deepEqual(
      reads.map(({ responses }) => responses),
      [['v'], ['v']],
    )
  })

  it('sends no ReadIndex to a leader that is not connected, but names that leader', async () => {
    const driven = await following()
    const [gathered, later] = [new RecordedRead('a'), new RecordedRead('a')]
    driven.driver.read(gathered)
    driven.isConnected = false
    driven.driver.read(later)
    await driven.clock.settle()
    assert.deepEqual([gathered.code, later.code, driven.takeSent()], ['NOT_LEADER', 'NOT_LEADER', []])
  })

  it('pipelines its requests to a distant leader', async () => {
    const driven = await following()
    const read = async (): Promise<void> => {
      driven.driver.read(new RecordedRead('a'))
      await driven.clock.settle()
    }
    await read()
    // The pacer cannot time the first round, and needs four more before it trusts the distance.
    for (let i = 0; i < 5; i++) {
      await read()
      await driven.clock.advance(10)
      await replyWith(driven, 0)
    }
    await read()
    await driven.clock.advance(3)
    assert.deepEqual(
      driven.takeSent().map(({ type }) => type),
      ['readIndex', 'readIndex'],
    )
  })

  it('leaves lease TTLs to the leader', async () => {
    const driven = await following()
    const codes: string[] = []
    const leases = { leases: [7n], renew: false, keys: false }
    const body = { keys: [], leases, consistency: 'linearizable', revision: 0 } as const
    driven.driver.read({ ...IGNORED, body, fail: ({ code }) => void codes.push(code) })
    assert.deepEqual(codes, ['NOT_LEADER'])
  })

  it("holds back the leader's compaction while a client reads page by page", async () => {
    const driven = await following()
    await driven.receive(append({ entries: ENTRIES, leaderCommit: 2 }))
    driven.takeSent()
    const pages: ReadResponse[] = []
    const range = { ...WHOLE_RANGE, from: Buffer.from('a'), to: undefined, limit: 1 }
    const body = { keys: [], range, consistency: 'linearizable', revision: 0 } as const
    driven.driver.read({ ...IGNORED, body, succeed: (page) => void pages.push(page) })
    await replyWith(driven, 2)
    assert.equal(pages[0]?.rest?.more, true)
    await driven.receive(heartbeat(), heartbeat())
    const replies = driven.takeSent().filter((sent) => sent.type === 'heartbeatReply')
    assert.deepEqual(
      replies.map(({ scannedRevision }) => scannedRevision),
      [pages[0].revision, undefined],
    )

    const leader = await DriverFixture.leading(THREE)
    await leader.receive({ ...replies[0]!, from: 'n2', to: 'n1' })
    assert.deepEqual(leader.heldRevisions, [pages[0].revision])
  })
})
