import assert from 'node:assert/strict'
import { after, before, describe, it, mock } from 'node:test'
import { BalsaClient } from '../../../src/index.ts'
import { callConsole } from '../../support/console.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { balsa } from '../support/balsa.ts'

const START = Date.now()
const second = (count: number): Date => new Date(START + count * 1000)

describe('all readers of the past, at the same times', () => {
  const archive = temporaryDirectory()
  let node: LiveNode
  let client: BalsaClient
  async function run(line: string, ...more: string[]) {
    const result = await balsa(
      '--endpoints',
      node.clientAddress,
      '--timeout',
      '30s',
      ...line.split(' '),
      ...more,
    )
    assert.equal(result.exitCode, 0, result.errors)
    return result
  }
  const readers = [
    'get k --at',
    'get --prefix k --at',
    'export k - --at',
    'changes k --from-revision 2 --until',
  ]

  before(async () => {
    let now = second(0)
    mock.method(Date, 'now', () => now.getTime())
    await allFeatures([(node = await startLiveNode())])
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 30_000 })
    await run('archive start --archive-lag 100ms', archive)
    await until('the base', async () => Boolean((await client.status()).nodes[0]!.archive?.baseAtMs))
    for (const [seconds, key, value] of [
      [10, 'k', 'good'],
      [20, 'other', ''],
      [21, 'k', 'bad'],
    ] as const) {
      now = second(seconds)
      await client.put(key, value)
    }
    now = second(30)
  })
  after(async () => {
    mock.restoreAll()
    await client.close()
    await node.stop()
  })

  it('agree, without a warning, if no write is near', async () => {
    assert.deepEqual(await client.revisionAt(second(15)), {
      revision: 2,
      approximate: false,
      ambiguous: false,
    })
    for (const reader of [...readers, 'archive get k --at']) {
      const { text, errors } = await run(reader, '15 seconds ago')
      assert.match(text, /good/, reader)
      assert.doesNotMatch(text + errors, /bad|warning/, reader)
      assert.match((await run(reader, 'now')).text, /bad/, reader)
    }
  })

  it('leave out the writes that may be later, and name both revisions', async () => {
    for (const at of [second(20), second(20.5)]) {
      const span = { approximate: true, revisionBefore: 2, revisionAfter: 4 }
      assert.deepEqual(await client.revisionAt(at), { revision: 2, ambiguous: false, ...span })
      assert.equal((await client.get('k', { at }))?.text(), 'good')
      for (const reader of [...readers, 'changes k --undo --since 1h --until']) {
        const { text, errors } = await run(reader, at.toJSON())
        assert.doesNotMatch(text, /bad/, reader)
        assert.match(errors, /warning: .*revision 2, .*-revision 4\n/, reader)
      }
      for (const reader of readers.slice(0, 2)) {
        const { entries, ...state } = JSON.parse((await run(reader, at.toJSON(), '--json')).text) as {
          entries: { value: string }[]
        }
        assert.deepEqual([state, entries[0]!.value], [{ revision: 2, ...span }, 'good'])
      }
      assert.match((await run('archive get k --at', at.toJSON())).text, /good/)
    }
  })

  it('do not warn about writes to other keys', async () => {
    for (const reader of ['get --prefix j --at', 'export j - --at', 'changes j --from-revision 2 --until'])
      assert.doesNotMatch((await run(reader, second(20.5).toJSON())).errors, /warning/, reader)
  })

  it('accept the times of Temporal', async () => {
    const instant = second(15).toTemporalInstant()
    for (const time of [instant, instant.toZonedDateTimeISO('Asia/Tokyo')]) {
      assert.equal((await client.get('k', { at: time }))?.text(), 'good')
      assert.equal((await client.revisionAt(time)).revision, 2)
      assert.equal(
        (await client.changes({ key: 'k' }, { since: second(0), until: time }).toArray()).length,
        1,
      )
    }
    await assert.rejects(client.revisionAt(Temporal.Now.plainDateISO() as never), {
      code: 'INVALID_ARGUMENT',
    })
  })

  it('undo nothing whose start is in doubt', async () => {
    const at = second(20.5)
    const refusal = { actual: 2, message: /--from-revision 4 to undo them too, or --from-revision 5/ }
    await assert.rejects(run('changes k --undo --since', at.toJSON()), refusal)
    assert.match((await run('changes k --undo --since', second(20).toJSON())).text, /good/)
    await run('changes j --undo --since', at.toJSON())
    assert.match((await run('changes --since', at.toJSON())).errors, /may be older than --since/)
    const period = await callConsole(node.clientAddress, 'changePeriod', { sinceMs: at.getTime() })
    assert.equal('from' in period && period.lastUncertain, 4)
  })

  it('refuse equal dates, which look like a whole day', async () => {
    for (const line of ['changes --since today --until today', 'archive log --since today --until today'])
      await assert.rejects(run(line), { actual: 2, message: /the interval is empty/ }, line)
  })

  it('warn about an empty interval', async () => {
    for (const line of [
      'changes --until 5s --since 5s --undo --json',
      'changes --since 5s --to-revision 2',
      'changes --from-revision 4 --until 15s',
      'archive log --since 2999-01-01',
    ])
      assert.match((await run(line)).errors, /warning: the interval is empty/, line)
    const { exitCode, errors } = await run('changes --since 5s --until now')
    assert.equal(exitCode, 0, errors)
    assert.doesNotMatch(errors, /warning/)
  })
})
