import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, describe, it, mock } from 'node:test'
import { parseTime } from '../../../src/cli/input/times.ts'
import { formatRevisionTime, jsonRevisionTime } from '../../../src/cli/output/revision-times.ts'
import { BalsaClient } from '../../../src/index.ts'
import { DIRECTORY_WITHOUT_SEGMENTS } from '../../../src/storage/identity.ts'
import { unpackDirectory } from '../../recorded/recording.ts'
import { withNode } from '../../recorded/small-cluster.ts'
import { allFeatures, LiveCluster, type LiveNode, startLiveNode } from '../../support/live-cluster.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { balsa, balsaIn, realWorld } from '../support/balsa.ts'
import { entry, fakeWorld } from '../support/fake-context.ts'
import { until } from '../../support/until.ts'

const START = Date.now()
/** The time of each revision: one per minute. */
const timeOf = (revision: number): string => new Date(START + revision * 60_000).toISOString()

describe('the times of changes on the command line', () => {
  let node: LiveNode
  const run = (...args: string[]) => balsa(...args, '--endpoints', node.clientAddress)

  before(async () => {
    let nowMs = START
    mock.method(Date, 'now', () => nowMs)
    await allFeatures([(node = await startLiveNode())])
    await using client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
    for (const revision of [2, 3, 4]) {
      nowMs = Date.parse(timeOf(revision))
      await client.put('a', `v${revision}`)
    }
    nowMs = Date.parse(timeOf(5))
    await client.put('b', 'first')
    await client.put('b', 'second')
  })
  after(() => node.stop().finally(() => mock.restoreAll()))

  it('are shown on a terminal and with --long, but never added to piped lines', async () => {
    for (const [args, fields] of [
      [['history', 'a', '--limit', '1'], 'v4'],
      [['watch', 'a', '--from-revision', '4'], 'a\tv4'],
    ] as const) {
      const firstLine = async (isTTY: boolean, ...flags: string[]): Promise<string> => {
        const world = realWorld()
        world.stdout.isTTY = isTTY
        world.stdout.once('text', () => world.stdout.destroy())
        return (await balsaIn(world, ...args, ...flags, '--endpoints', node.clientAddress)).text
      }
      assert.equal(await firstLine(false), `4\t${fields}\n`)
      const long = await firstLine(false, '--long')
      assert.equal(parseTime(long.split('\t')[1]!), Date.parse(timeOf(4)))
      assert.equal(await firstLine(true), long)
      assert.ok((await firstLine(false, '--json')).endsWith(`"time":"${timeOf(4)}","approximate":false}\n`))
    }
    const command = `test "$BALSA_TIME" = ${timeOf(3)} && exit 9`
    assert.equal((await run('watch', '--from-revision', '3', '--exec', command)).exitCode, 9)
  })

  it('are those of the last change for a batch, whose changes are on standard input', async () => {
    const file = join(temporaryDirectory(), 'batch')
    const command = `{ echo "$BALSA_REVISION $BALSA_TIME"; cat; } > ${file}; exit 9`
    const { exitCode, errors } = await run('watch', 'a', '--from-revision', '3', '--exec', command, '--batch')
    const [position, ...lines] = readFileSync(file, 'utf8').trimEnd().split('\n')
    assert.deepEqual([exitCode, position], [9, `4 ${timeOf(4)}`])
    assert.deepEqual(
      lines.map((line) => (JSON.parse(line) as { value: string }).value),
      ['v3', 'v4'],
    )
    assert.match(errors, /resume with --from-revision 3/)
  })

  it('are shown by get, and select the state before the change when pasted', async () => {
    for (const keys of [['a'], ['--prefix', 'a']]) {
      const [, created, changed] = /created (.*), changed (.*)/.exec(
        (await run('get', ...keys, '--long')).text,
      )!
      for (const [time, value] of [
        [created!, ''],
        [changed!, 'v3'],
        ['90s', 'v3'],
      ] as const) {
        const { text, errors } = await run('get', ...keys, '--raw', '--at', time)
        assert.equal(text, value)
        // A shown time is the start of a span, so the write itself may be later.
        assert.match(errors, time === '90s' ? /^$/ : /use --revision [24]\n/)
      }
      const json = new RegExp(`"created":"${timeOf(2)}".*"modified":"${timeOf(4)}"`)
      assert.match((await run('get', ...keys, '--json')).text, json)
    }
  })

  it('select the state to export', async () => {
    const line = '{"key":"a","value":"v3","encoding":"utf8","createRevision":2,"modRevision":3,"version":2}\n'
    assert.equal((await run('export', '', '-', '--at', timeOf(3.5))).text, line)
    assert.equal((await run('export', '', '-', '--revision', '3')).text, line)
  })

  it('come with a warning if two changes of the key share one', async () => {
    const { text, errors } = await run('get', 'b', '--at', timeOf(5))
    assert.equal(text, '')
    assert.match(errors, /reading revision 4.*--revision 6/)
  })

  it('are refused outside the history, with one that works and without leaving a file', async () => {
    assert.equal((await run('compact', '3')).exitCode, 0)
    const dir = temporaryDirectory()
    for (const command of [
      ['get', 'a'],
      ['get', '--prefix', ''],
      ['export', '', join(dir, 'out')],
    ]) {
      for (const time of ['1960-01-01', timeOf(2)]) {
        const { exitCode, errors } = await run(...command, '--at', time)
        assert.equal(exitCode, 3)
        const [, earliest] = /earliest available time is (\S+)\n.*balsa archive get/.exec(errors)!
        assert.equal((await run('get', 'a', '--at', earliest!)).text, 'v3\n')
      }
      assert.match((await run(...command, '--at', timeOf(9), '--json')).errors, /FUTURE_REVISION/)
      assert.equal((await run(...command, '--at', '1s', '--revision', '4')).exitCode, 2)
      assert.equal((await run(...command, '--revision', '2')).exitCode, 3)
    }
    assert.deepEqual(readdirSync(dir), [])
  })
})

describe('a time', () => {
  it('is unknown if it was written by a release without times', async () => {
    const data = temporaryDirectory()
    unpackDirectory(DIRECTORY_WITHOUT_SEGMENTS, data)
    await withNode(data, async (_client, { clientAddress }) => {
      const run = async (...args: string[]) => (await balsa(...args, '--endpoints', clientAddress)).text
      assert.match(await run('history', 'once', '--long'), /^\d+\tunknown\t1\n$/)
      assert.match(await run('get', 'once', '--json'), /"created":null.*"modified":null/)
    })
  })

  it('is unknown, and fails no read, if a rate limit refuses its lookup', async () => {
    await using node = await startLiveNode()
    await allFeatures([node])
    const run = (...args: string[]) => balsa(...args, '--endpoints', node.clientAddress)
    assert.equal((await run('put', 'a', 'x'.repeat(500_000))).exitCode, 0)
    for (const [i, command] of [['get'], ['get', '--prefix'], ['history']].entries()) {
      // A new limit starts without debt. The value then uses it up for minutes.
      assert.equal((await run('rate-limit', 'set', '*', '--bytes', `${2 + i}KiB`)).exitCode, 0)
      await until('a read without times', async () => {
        const { exitCode, text, errors } = await run(...command, 'a', '--json', '--timeout', '2s')
        assert.equal(exitCode, 0, errors)
        return /"(modified|time)":null/.test(text)
      })
    }
  })

  it('needs no majority in a stale read', async () => {
    await using cluster = await LiveCluster.start(temporaryDirectory(), 2, 'times')
    await allFeatures(cluster.nodes)
    await cluster.client.put('a', '1')
    const flags = ['--endpoints', cluster.addresses[0]!, '--consistency', 'stale', '--timeout', '1m']
    await until('the write', async () => (await balsa('get', 'a', ...flags)).exitCode === 0)
    await until(
      'the end of its span',
      async () => (await balsa('get', 'a', '--at', '0s', ...flags)).exitCode === 0,
    )
    await cluster.nodes[1]!.stop()
    assert.match((await balsa('get', 'a', '--long', '--at', '0s', ...flags)).text, /changed \d{4}-/)
  })

  it('is marked and rounded if it is approximate, and still includes its revision when pasted', () => {
    for (const widthMs of [2001, 60_000, 120_000, 10_000_000, 1_000_000_000]) {
      const time = { date: new Date(START), latest: new Date(START + widthMs), approximate: true }
      const text = formatRevisionTime(time)
      assert.match(text, /^~[^.]+ \(up to \d+[smhd] earlier\)$/)
      assert.equal(parseTime(text.replace('~', 'about ')), parseTime(text))
      const roundingMs = parseTime(text) - time.latest.getTime()
      assert.ok(roundingMs > 0 && roundingMs <= widthMs / 2, text)
      assert.deepEqual(jsonRevisionTime(time), {
        time: timeOf(0),
        approximate: true,
        latest: time.latest.toJSON(),
      })
    }
  })

  it('comes with warnings if it does not determine the revision', async () => {
    const world = fakeWorld({
      methods: {
        revisionAt: async () => ({
          revision: 5,
          approximate: true,
          ambiguous: true,
          revisionBefore: 5,
          revisionAfter: 7,
          incomplete: true,
        }),
        getMany: async (_, options) => (options?.revision === 7 ? [entry('a', '2')] : [undefined]),
        read: async () => ({ revision: 5, entries: [entry('a', '1'), entry('b', '2')] }),
      },
    })
    assert.equal(await world.run('get', 'a', 'b', '--at', '5m'), 0)
    assert.match(
      world.stderr.text,
      /set back; reading revision 5\n.*approximate; reading revision 5.*\n.*--revision 7/,
    )
  })
})
