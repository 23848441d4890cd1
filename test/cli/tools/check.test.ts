import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import { HistoryRecorder } from '../../../src/tools/check/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { fakeWorld } from '../support/fake-context.ts'

let dir = ''
before(async () => {
  dir = temporaryDirectory()
})

/** Puts two values and reads one of them. */
async function history(read: string): Promise<string> {
  const recorder = new HistoryRecorder({ now: () => 0 })
  for (const [value, revision] of [
    ['1', 1],
    ['2', 2],
  ] as const) {
    recorder.invoke('a', { op: 'put', key: 'x', value })
    recorder.ok('a', { revision })
  }
  recorder.invoke('b', { op: 'get', key: 'x' })
  recorder.ok('b', { entry: { value: read } })
  return write(`${read}.jsonl`, recorder.toText())
}

async function write(name: string, text: string): Promise<string> {
  const path = join(dir, name)
  await writeFile(path, text)
  return path
}

describe('balsa check', () => {
  it('exits with 0 if the history is linearizable', async () => {
    const world = fakeWorld()
    assert.equal(await world.run('check', await history('2')), 0)
    assert.match(world.stdout.text, /^linearizable \(3 operations, 1 key/)
    assert.equal(world.stderr.text, '')
    assert.deepEqual(world.connections, [])
  })

  it('exits with 1 if it is not, and shows why', async () => {
    const world = fakeWorld()
    assert.equal(await world.run('check', await history('1')), 1)
    assert.match(world.stdout.text, /^NOT linearizable: 1 violation/)
    assert.match(world.stdout.text, /get → "1" ✗/)
  })

  it('exits with 1 if the result is undecided', async () => {
    const world = fakeWorld()
    assert.equal(await world.run('check', await history('2'), '--max-steps', '1'), 1)
    assert.match(world.stdout.text, /^undecided/)
  })

  it('writes an HTML page', async () => {
    const page = join(dir, 'page.html')
    assert.equal(await fakeWorld().run('check', await history('1'), '--html', page), 1)
    assert.match(await readFile(page, 'utf8'), /<svg/)
  })

  it('prints JSON', async () => {
    const world = fakeWorld()
    assert.equal(await world.run('check', await history('1'), '--json'), 1)
    const { violations, ...rest } = JSON.parse(world.stdout.text) as Record<string, unknown> & {
      violations: { key: string; window: unknown[]; blocked: number; minimal: boolean }[]
    }
    assert.equal(rest.verdict, 'violation')
    assert.equal(rest.model, 'kv')
    assert.deepEqual(rest.undecided, [])
    assert.equal(violations.length, 1)
    assert.equal(violations[0]!.key, 'x')
    assert.equal(violations[0]!.minimal, true)
    assert.equal(violations[0]!.blocked, violations[0]!.window.length - 1)
  })

  it('accepts numbers encoded as strings, as protobuf writes them', async () => {
    const recorder = new HistoryRecorder({ now: () => 0 })
    for (const revision of [8, 9, 10, 11]) {
      recorder.invoke('a', { op: 'put', key: 'x', value: `${revision}` })
      recorder.ok('a', { revision })
      recorder.invoke('b', { op: 'get', key: 'x' })
      const entry = { value: `${revision}`, modRevision: revision, createRevision: 8, version: revision - 7 }
      recorder.ok('b', { entry, revision })
      recorder.invoke('a', { op: 'cas', key: 'x', value: '', expected: { modRevision: 5 } })
      recorder.ok('a', { succeeded: false, current: entry })
    }
    const numbers = /("(?:revision|modRevision|createRevision|version)":)(\d+)/g
    const history = recorder.toText().replaceAll(numbers, '$1"$2"')
    assert.match(history, /"version":"4"/)
    const world = fakeWorld()
    assert.equal(await world.run('check', await write('text', history)), 0, world.stdout.text)
    const wrong = history.replace('"modRevision":"9"', '"modRevision":"8"')
    assert.equal(await fakeWorld().run('check', await write('wrong', wrong)), 1)
    const odd = fakeWorld()
    assert.equal(
      await odd.run(
        'check',
        await write('odd-number', history.replace('"revision":"9"', '"revision":"nine"')),
      ),
      2,
    )
    assert.match(odd.stderr.text, /event 8: "revision" must be an integer, not "nine"/)
  })

  it('accepts values that are themselves JSON', async () => {
    const recorder = new HistoryRecorder({ now: () => 0 })
    recorder.invoke('a', { op: 'put', pairs: [['x', { a: [1] }]] })
    recorder.ok('a')
    recorder.invoke('a', { op: 'cas', key: 'x', value: [2], expected: { value: { a: [1] } } })
    recorder.ok('a', { succeeded: true })
    const read = (value: unknown) => `{"process":1,"type":"ok","entry":{"value":${JSON.stringify(value)}}}`
    const history = `${recorder.toText()}{"process":1,"type":"invoke","op":"get","key":"x"}\n`
    assert.equal(await fakeWorld().run('check', await write('json', history + read([2]))), 0)
    assert.equal(await fakeWorld().run('check', await write('json', history + read([3]))), 1)
  })

  it('accepts a history in any encoding, from a file or standard input', async () => {
    const text = await readFile(await history('2'), 'utf8')
    const list = JSON.stringify(
      text
        .trim()
        .split('\n')
        .map((line) => JSON.parse(line) as object),
    )
    for (const saved of [`\ufeff${text.replaceAll('\n', '\r\n')}`, Buffer.from(text, 'utf16le'), list]) {
      const world = fakeWorld({ stdin: saved })
      assert.equal(await world.run('check', '-'), 0, world.stderr.text)
      assert.match(world.stdout.text, /^linearizable \(3 operations/)
    }
    const world = fakeWorld({ stdin: Buffer.from(text.replace('"2"', '"\u00e9"'), 'latin1') })
    assert.equal(await world.run('check', '-'), 2)
    assert.match(world.stderr.text, /standard input: line 3 is not UTF-8/)
  })

  it('exits with 2 on read, write and parse errors', async () => {
    const good = await history('2')
    const cases: readonly (readonly [RegExp, readonly string[]])[] = [
      [/missing required argument/, []],
      [/no such file or directory/, [join(dir, 'nowhere')]],
      [/line 1: invalid JSON/, [await write('bad', 'x')]],
      [
        /line 1 contains \\ud83d, an unpaired surrogate/,
        [await write('half', '{"process":1,"type":"ok","value":"\\ud83d"}')],
      ],
      [/nothing to check: the history has no operations/, [await write('empty', '')]],
      [
        /nothing to check: the history has no operations/,
        [await write('failed', '{"process":1,"type":"invoke","op":"read"}{"process":1,"type":"fail"}')],
      ],
      [/no model supports/, [await write('odd', '{"process":1,"type":"invoke","op":"fly"}')]],
      [/the register model does not support the operation "put"/, [good, '--model', 'register']],
      [/no such file or directory/, [good, '--html', join(dir, 'no', 'page.html')]],
      [/an integer of at least 1/, [good, '--max-steps', '0']],
      [/Allowed choices/, [good, '--model', 'queue']],
    ]
    for (const [message, args] of cases) {
      const world = fakeWorld()
      assert.equal(await world.run('check', ...args), 2, String(message))
      assert.match(world.stderr.text, message)
    }
  })
})
