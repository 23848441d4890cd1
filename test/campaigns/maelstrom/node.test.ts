import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Json } from '../../../src/tools/maelstrom/json.ts'
import { MaelstromError, type Body } from '../../../src/tools/maelstrom/protocol.ts'
import { ELECTION_MS, Nodes } from '../../../campaigns/maelstrom/in-memory.ts'

const write = (key: Json, value: Json): Body => ({ type: 'write', key, value })
const read = (key: Json): Body => ({ type: 'read', key })
const cas = (key: Json, from: Json, to: Json): Body => ({ type: 'cas', key, from, to })

/** The body without its reply fields, and without error text. */
function gist(body: Body | undefined): unknown {
  assert.ok(body !== undefined, 'there is no reply')
  const { in_reply_to, text, ...rest } = body
  assert.equal(typeof in_reply_to, 'number')
  assert.ok(body.type !== 'error' || typeof text === 'string')
  return rest
}

function error(code: MaelstromError): unknown {
  return { type: 'error', code }
}

describe('a single node', () => {
  it('sends init_ok before anything else can happen', () => {
    const nodes = new Nodes(1)
    const request = nodes.sendRequest('n0', { type: 'init', node_id: 'n0', node_ids: ['n0'] })
    assert.deepEqual(gist(nodes.replyTo(request)), { type: 'init_ok' })
    assert.equal(nodes.clientMessages[0]!.src, 'n0')
  })

  it('reads, writes, compares and swaps', async () => {
    const nodes = new Nodes(1)
    await nodes.start()
    const asked: [Body, unknown][] = [
      [read('x'), error(MaelstromError.KeyDoesNotExist)],
      [cas('x', 1, 2), error(MaelstromError.KeyDoesNotExist)],
      [write('x', 1), { type: 'write_ok' }],
      [read('x'), { type: 'read_ok', value: 1 }],
      [cas('x', 2, 3), error(MaelstromError.PreconditionFailed)],
      [cas('x', 1, 3), { type: 'cas_ok' }],
      [read('x'), { type: 'read_ok', value: 3 }],
    ]
    for (const [body, answer] of asked) assert.deepEqual(gist(await nodes.reply('n0', body)), answer)
  })

  it('accepts any JSON as key and value, ignoring property order', async () => {
    const nodes = new Nodes(1)
    await nodes.start()
    const values: Json[] = [null, false, 0, '', '0', [], {}, { a: [1, { b: null, c: 'é' }], d: 1.5 }]
    for (const key of values) await nodes.reply('n0', write(key, [key]))
    for (const key of values) {
      assert.deepEqual(gist(await nodes.reply('n0', read(key))), { type: 'read_ok', value: [key] })
    }
    await nodes.reply('n0', write({ a: 1, b: 2 }, { c: 3, d: { e: 4, f: 5 } }))
    const swapped = await nodes.reply('n0', cas({ b: 2, a: 1 }, { d: { f: 5, e: 4 }, c: 3 }, null))
    assert.deepEqual(gist(swapped), { type: 'cas_ok' })
    assert.deepEqual(gist(await nodes.reply('n0', read({ a: 1, b: 2 }))), { type: 'read_ok', value: null })
  })

  it('handles echo and generate, with unique IDs', async () => {
    const nodes = new Nodes(1)
    await nodes.start()
    assert.deepEqual(gist(await nodes.reply('n0', { type: 'echo', echo: { a: [1] } })), {
      type: 'echo_ok',
      echo: { a: [1] },
    })
    const requests = Array.from({ length: 20 }, () => nodes.sendRequest('n0', { type: 'generate' }))
    await nodes.clock.advance(100)
    const ids = requests.map((request) => nodes.replyTo(request)!.id)
    assert.ok(ids.every((id) => id !== undefined))
    assert.equal(new Set(ids).size, 20)
  })

  it('rejects malformed and unsupported requests with a definite error', async () => {
    const nodes = new Nodes(1)
    await nodes.start()
    const wrong: [Body, MaelstromError][] = [
      [{ type: 'read' }, MaelstromError.MalformedRequest],
      [{ type: 'write', key: 1 }, MaelstromError.MalformedRequest],
      [{ type: 'cas', key: 1, from: 1 }, MaelstromError.MalformedRequest],
      [write(2 ** 53, 1), MaelstromError.MalformedRequest],
      [write('k'.repeat(70_000), 1), MaelstromError.MalformedRequest],
      [{ type: 'init', node_id: 'n0', node_ids: ['n0'] }, MaelstromError.MalformedRequest],
      [{ type: 'forward' }, MaelstromError.MalformedRequest],
      [{ type: 'forward', request: { type: 'echo' } }, MaelstromError.MalformedRequest],
      [{ type: 'toString' }, MaelstromError.NotSupported],
      [{ type: 'topology' }, MaelstromError.NotSupported],
    ]
    for (const [body, code] of wrong) {
      assert.deepEqual(gist(await nodes.reply('n0', body)), error(code), JSON.stringify(body).slice(0, 80))
    }
  })

  it('is unavailable before init', async () => {
    const nodes = new Nodes(1)
    assert.deepEqual(gist(await nodes.reply('n0', read('x'))), error(MaelstromError.TemporarilyUnavailable))
    const wrong = { type: 'init', node_id: 'n9', node_ids: ['n0'] }
    assert.deepEqual(gist(await nodes.reply('n0', wrong)), error(MaelstromError.MalformedRequest))
  })

  it('ignores unexpected replies and requests without a message ID', async () => {
    const nodes = new Nodes(1)
    await nodes.start()
    const before = nodes.clientMessages.length
    nodes.send({ src: 'n7', dest: 'n0', body: { type: 'forward_ok', in_reply_to: 1 } })
    nodes.send({ src: 'n7', dest: 'n0', body: { type: 'error', in_reply_to: 99, code: 0 } })
    nodes.send({ src: 'c1', dest: 'n0', body: { type: 'read', key: 1 } })
    nodes.send({ src: 'n7', dest: 'n0', body: { type: 'raft', incarnation: 1, frame: '????' } })
    await nodes.clock.advance(100)
    assert.equal(nodes.clientMessages.length, before)
  })
})

describe('three nodes', () => {
  for (const reads of ['index', 'log'] as const) {
    it(`serve requests through any node, with reads by ${reads}`, async () => {
      const nodes = new Nodes(3, reads)
      await nodes.start()
      for (const [number, id] of nodes.ids.entries()) {
        assert.deepEqual(gist(await nodes.reply(id, write('x', number))), { type: 'write_ok' })
        for (const other of nodes.ids) {
          const answer = await nodes.reply(other, read('x'))
          assert.deepEqual(gist(answer), { type: 'read_ok', value: number })
        }
      }
    })
  }

  it('append an entry for a log read, but not for an index read', async () => {
    const lengths: number[] = []
    for (const reads of ['index', 'log'] as const) {
      const nodes = new Nodes(3, reads)
      const { leader } = await nodes.start()
      // Get past the initial timestamp entries. An idle cluster writes no more.
      await nodes.reply(leader, write('x', 1), 3000)
      const before = nodes.nodes.get(leader)!.status!.lastIndex
      await nodes.reply(leader, read('x'), 10)
      lengths.push(nodes.nodes.get(leader)!.status!.lastIndex - before)
    }
    assert.equal(lengths[0], 0)
    assert.ok(lengths[1]! > 0)
  })

  it('return a stale value only with local reads', async () => {
    for (const reads of ['index', 'local'] as const) {
      const nodes = new Nodes(3, reads)
      const { leader, follower } = await nodes.start()
      await nodes.reply(leader, write('x', 1))
      // The follower receives no new entries, but can still send requests.
      nodes.passes = ({ dest, body }) => dest !== follower || body.type !== 'raft'
      await nodes.reply(leader, write('x', 2))
      const answer = await nodes.reply(follower, read('x'))
      assert.deepEqual(gist(answer), { type: 'read_ok', value: reads === 'local' ? 1 : 2 })
    }
  })

  it('return error 11 after a short wait when no leader is known', async () => {
    const nodes = new Nodes(3)
    const { follower } = await nodes.start()
    nodes.passes = ({ src, dest }) => src !== follower && dest !== follower
    await nodes.clock.advance(3 * ELECTION_MS)
    const requests = [write('x', 1), read('x'), cas('x', 1, 2)].map((body) =>
      nodes.sendRequest(follower, body),
    )
    await nodes.clock.advance(2 * ELECTION_MS)
    for (const request of requests) {
      assert.deepEqual(gist(nodes.replyTo(request)), error(MaelstromError.TemporarilyUnavailable))
    }
    nodes.passes = () => true
    const late = nodes.sendRequest(follower, write('x', 3))
    await nodes.clock.advance(2 * ELECTION_MS)
    assert.deepEqual(gist(nodes.replyTo(late)), { type: 'write_ok' })
  })

  it('return no definite result for a write that may be in the log', async () => {
    const nodes = new Nodes(3)
    const { leader } = await nodes.start()
    nodes.passes = ({ src, dest }) => src !== leader && dest !== leader
    const request = nodes.sendRequest(leader, write('x', 1))
    const lonely = nodes.sendRequest(leader, read('x'))
    await nodes.clock.advance(4 * ELECTION_MS)
    assert.deepEqual(gist(nodes.replyTo(request)), error(MaelstromError.Crash))
    assert.deepEqual(gist(nodes.replyTo(lonely)), error(MaelstromError.TemporarilyUnavailable))
  })

  it('return error 0 for a write whose leader does not respond, and do not resend it', async () => {
    const nodes = new Nodes(3)
    const { leader, follower } = await nodes.start()
    const forwarded: string[] = []
    nodes.passes = ({ src, dest, body }) => {
      if (body.type === 'forward') forwarded.push(dest)
      return src !== leader && dest !== leader
    }
    const request = nodes.sendRequest(follower, write('x', 1))
    await nodes.clock.advance(5000)
    assert.notEqual(nodes.leader, leader)
    assert.equal(nodes.replyTo(request), undefined)
    await nodes.clock.advance(6000)
    assert.deepEqual(gist(nodes.replyTo(request)), error(MaelstromError.Timeout))
    assert.deepEqual(forwarded, [leader])
  })

  it('retry on the new leader a read that was sent to the old one', async () => {
    const nodes = new Nodes(3)
    const { leader, follower } = await nodes.start()
    await nodes.reply(leader, write('x', 1))
    nodes.passes = ({ src, dest }) => src !== leader && dest !== leader
    const request = nodes.sendRequest(follower, read('x'))
    await nodes.clock.advance(4 * ELECTION_MS)
    assert.deepEqual(gist(nodes.replyTo(request)), { type: 'read_ok', value: 1 })
  })

  it('do not rely on a node that restarted without its state', async () => {
    const nodes = new Nodes(3)
    const { leader, follower } = await nodes.start()
    const other = nodes.ids.find((id) => id !== leader && id !== follower)!
    await nodes.reply(leader, write('x', 1))
    nodes.restart(follower)
    nodes.passes = ({ src, dest }) => src !== other && dest !== other
    const request = nodes.sendRequest(leader, write('x', 2))
    await nodes.clock.advance(4 * ELECTION_MS)
    assert.deepEqual(gist(nodes.replyTo(request)), error(MaelstromError.Crash))
  })

  it('respond to pending requests when stopped', async () => {
    const nodes = new Nodes(3)
    const { leader, follower } = await nodes.start()
    nodes.passes = () => false
    const requests = [
      [nodes.sendRequest(leader, write('x', 1)), MaelstromError.Crash],
      [nodes.sendRequest(follower, write('x', 2)), MaelstromError.Timeout],
      [nodes.sendRequest(follower, read('x')), MaelstromError.TemporarilyUnavailable],
    ] as const
    const stopped = Promise.all([leader, follower].map((id) => nodes.nodes.get(id)!.stop()))
    await nodes.clock.advance(0)
    assert.equal(nodes.replyTo(requests[0][0]), undefined, 'they have a moment to be answered')
    await nodes.clock.advance(1100)
    await stopped
    for (const [request, code] of requests) assert.deepEqual(gist(nodes.replyTo(request)), error(code))
  })
})
