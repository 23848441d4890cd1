import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Json } from '../../../src/tools/maelstrom/json.ts'
import { MaelstromError, type Body } from '../../../src/tools/maelstrom/protocol.ts'
import { ELECTION_MS, Nodes } from '../../../campaigns/maelstrom/in-memory.ts'

const txn = (...operations: readonly Json[]): Body => ({ type: 'txn', txn: operations })
const r = (key: Json, list: Json = null): Json => ['r', key, list]
const append = (key: Json, value: Json): Json => ['append', key, value]

/** A transaction's reads and appends, or its error code. */
function outcome(body: Body | undefined): unknown {
  return body?.type === 'txn_ok' ? body.txn : body?.code
}

describe('list transactions', () => {
  it('read and append in order, and see their own appends', async () => {
    const nodes = new Nodes(1)
    await nodes.start()
    const first = await nodes.reply('n0', txn(r(1), append(1, 8), r(1), append(1, 6), append('y', [9])))
    assert.deepEqual(outcome(first), [r(1), append(1, 8), r(1, [8]), append(1, 6), append('y', [9])])
    const second = await nodes.reply('n0', txn(r('y'), r(1), r('z')))
    assert.deepEqual(outcome(second), [r('y', [[9]]), r(1, [8, 6]), r('z')])
  })

  it('share no key with registers', async () => {
    const nodes = new Nodes(1)
    await nodes.start()
    await nodes.reply('n0', { type: 'write', key: 1, value: 5 })
    assert.deepEqual(outcome(await nodes.reply('n0', txn(append(1, 2), r(1)))), [append(1, 2), r(1, [2])])
  })

  it('reject malformed input with a definite error', async () => {
    const nodes = new Nodes(1)
    await nodes.start()
    const wrong: Json[] = [null, 'r', [], [['w', 1, 2]], [['r', 1]], [r(1), append(1, 2 ** 60)]]
    for (const each of wrong) {
      const answer = await nodes.reply('n0', { type: 'txn', txn: each })
      assert.equal(outcome(answer), MaelstromError.MalformedRequest, JSON.stringify(each))
    }
  })

  for (const reads of ['index', 'log'] as const) {
    it(`lose nothing when run concurrently through any node, with reads by ${reads}`, async () => {
      const nodes = new Nodes(3, reads)
      await nodes.start()
      const values = Array.from({ length: 9 }, (_, value) => value)
      const requests = values.map((value) =>
        nodes.sendRequest(nodes.ids[value % 3]!, txn(append('x', value), r('x'))),
      )
      await nodes.clock.advance(1000)
      const seen = requests.map((request) => outcome(nodes.replyTo(request)) as [Json, [Json, Json, Json[]]])
      const lengths = seen.map(([, [, , list]]) => list.length)
      assert.deepEqual(
        lengths.sort((a, b) => a - b),
        values.map((value) => value + 1),
      )
      const [[, , list]] = outcome(await nodes.reply('n1', txn(r('x')))) as [[Json, Json, number[]]]
      assert.deepEqual(
        list.sort((a, b) => a - b),
        values,
      )
    })
  }

  it('fail with error 30 if they keep losing to other transactions', async () => {
    const nodes = new Nodes(1)
    await nodes.start()
    const requests = Array.from({ length: 30 }, (_, value) =>
      nodes.sendRequest('n0', txn(append('x', value))),
    )
    await nodes.clock.advance(1000)
    const outcomes = requests.map((request) => outcome(nodes.replyTo(request)))
    const refused = outcomes.filter((each) => each === MaelstromError.TxnConflict)
    assert.ok(refused.length > 0 && refused.length < 30)
    const [[, , list]] = outcome(await nodes.reply('n0', txn(r('x')))) as [[Json, Json, number[]]]
    assert.equal(list.length, 30 - refused.length)
  })

  it('return no definite error if they append and may be in the log', async () => {
    const nodes = new Nodes(3)
    const { leader } = await nodes.start()
    nodes.passes = ({ src, dest }) => src !== leader && dest !== leader
    const appending = nodes.sendRequest(leader, txn(append('x', 1)))
    const reading = nodes.sendRequest(leader, txn(r('x')))
    await nodes.clock.advance(4 * ELECTION_MS)
    assert.equal(outcome(nodes.replyTo(appending)), MaelstromError.Crash)
    assert.equal(outcome(nodes.replyTo(reading)), MaelstromError.TemporarilyUnavailable)
  })
})
