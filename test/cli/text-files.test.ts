import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import type { NodeConfig } from '../../src/config/config.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { type FakeMethods, fakeWorld } from './support/fake-context.ts'

let dir = ''
before(() => {
  dir = temporaryDirectory()
})

let files = 0
async function saved(content: string | Uint8Array): Promise<string> {
  const path = join(dir, `saved-${++files}`)
  await writeFile(path, content)
  return path
}

/** The ways in which editors and programs save text. */
const ENCODINGS: Readonly<Record<string, (text: string) => Uint8Array>> = {
  'in UTF-8': (text) => Buffer.from(text),
  'with a byte order mark and the line ends of Windows': (text) =>
    Buffer.from(`\ufeff${text.replaceAll('\n', '\r\n')}`),
  'in UTF-16': (text) => Buffer.from(`\ufeff${text}`, 'utf16le'),
}
const latin1 = (text: string): Uint8Array => Buffer.from(text, 'latin1')

const methods: FakeMethods = {
  putMany: () => Promise.resolve({ revision: 1 }),
  transaction: () => Promise.resolve({ revision: 1, succeeded: true, results: [] }),
  changeAccessControl: () => Promise.resolve(),
}

/** Runs a command with its input both in a file and on standard input. Returns its writes, or its error. */
async function both(
  content: string | Uint8Array,
  ...command: string[]
): Promise<readonly [calls: unknown, errors: string][]> {
  const file = await saved(content)
  const worlds = [
    { world: fakeWorld({ methods, stdin: content }), source: '-' },
    { world: fakeWorld({ methods }), source: file },
  ]
  return Promise.all(
    worlds.map(async ({ world, source }) => {
      const code = await world.run(...command, source)
      const errors = world.stderr.text.replaceAll(file, 'standard input')
      return [
        world.calls.filter(([name]) => name !== 'scan').map(([name, given]) => [name, given]),
        code === 0 ? '' : `${code} ${errors}`,
      ] as const
    }),
  )
}

describe('balsa import', () => {
  const entries = [
    { key: 'café', value: '1', encoding: 'utf8', version: 1 },
    { key: 'cafè', value: 'two\nlines', encoding: 'utf8', version: 1 },
    { key: 'AA==', value: 'AQ==', encoding: 'base64', version: 1 },
  ]
  const lines = entries.map((entry) => `${JSON.stringify(entry)}\n`).join('')
  const pairs = [
    ['café', '1'],
    ['cafè', 'two\nlines'],
    ['\0', '\u0001'],
  ].map((pair) => pair.map((text) => Buffer.from(text).toString('latin1')))

  for (const [how, save] of Object.entries(ENCODINGS)) {
    it(`reads a file that was saved ${how}`, async () => {
      for (const [calls, errors] of await both(save(lines), 'import')) {
        assert.equal(errors, '')
        assert.deepEqual(calls, [['putMany', pairs]])
      }
    })
  }

  it('reads jq output: multiline objects, or a single array', async () => {
    const spread = entries.map((entry) => JSON.stringify(entry, undefined, 2)).join('\n')
    for (const text of [spread, JSON.stringify(entries, undefined, 2), JSON.stringify(entries)]) {
      for (const [calls] of await both(text, 'import')) assert.deepEqual(calls, [['putMany', pairs]])
    }
  })

  it('writes nothing if the text is ambiguous, and reports the line', async () => {
    const bad: [string | Uint8Array, RegExp][] = [
      [latin1(lines.replace('cafè', 'caf\u00e8')), /^2 balsa: standard input: line 1 is not UTF-8/],
      [latin1('{"key":"a","value":"1"}\n{"key":"caf\u00e8","value":"2"}'), /line 2 is not UTF-8/],
      [
        '{"key":"a","value":"1"}\n{"key":"b\\ud83d","value":"2"}\n',
        /standard input: line 2 contains \\ud83d, an unpaired surrogate/,
      ],
      [lines.slice(0, -5), /standard input: line 3: expected a record/],
      [`[${lines}`, /standard input: line 4: expected a record/],
    ]
    for (const [content, message] of bad) {
      for (const [calls, errors] of await both(content, 'import')) {
        assert.match(errors, message)
        assert.deepEqual(calls, [])
      }
    }
  })
})

describe('standard input and files', () => {
  it('are read as a transaction, in any encoding', async () => {
    const text = '{"then":[{"put":"café","value":"1"}]}\n'
    for (const save of Object.values(ENCODINGS)) {
      const world = fakeWorld({ methods, stdin: save(text) })
      assert.equal(await world.run('transaction', '-'), 0, world.stderr.text)
      assert.deepEqual(world.calls[0]![1], JSON.parse(text))
    }
    for (const [stdin, message] of [
      [latin1(text), /standard input: line 1 is not UTF-8/],
      ['{"then":[\n{"put":"\\ud83d","value":"1"}]}', /line 2 contains \\ud83d, an unpaired surrogate/],
    ] as const) {
      const world = fakeWorld({ methods, stdin })
      assert.equal(await world.run('transaction', '-'), 2)
      assert.match(world.stderr.text, message)
      assert.deepEqual(world.calls, [])
    }
  })

  it('are read as a password, without the BOM and trailing newline', async () => {
    for (const save of Object.values(ENCODINGS)) {
      const world = fakeWorld({ methods, stdin: save('schlüssel\n') })
      assert.equal(await world.run('user', 'password', 'ann', '-'), 0, world.stderr.text)
      assert.deepEqual(world.calls[0]![1], { action: 'setPassword', user: 'ann', password: 'schlüssel' })
    }
    const world = fakeWorld({ methods, stdin: latin1('schl\u00fcssel') })
    assert.equal(await world.run('user', 'password', 'ann', '-'), 2)
    assert.match(world.stderr.text, /line 1 is not UTF-8/)
  })

  it('are read as a value byte for byte, but as text for hexadecimal and base64', async () => {
    const value = Buffer.from('\ufeffcaf\u00e9', 'latin1')
    const plain = fakeWorld({ methods, stdin: value })
    assert.equal(await plain.run('put', 'a', '-'), 0)
    assert.deepEqual(plain.calls[0]![1], [['a', value.toString('latin1')]])
    for (const save of Object.values(ENCODINGS)) {
      const hex = fakeWorld({ methods, stdin: save('00\nff\n') })
      assert.equal(await hex.run('put', '--hex', '61', '-'), 0, hex.stderr.text)
      assert.deepEqual(hex.calls[0]![1], [['a', '\0\u00ff']])
    }
  })

  it('are read as shell lines', async () => {
    for (const save of Object.values(ENCODINGS)) {
      const world = fakeWorld({ methods, stdin: save('put café 1\nput b 2\n') })
      assert.equal(await world.run('shell'), 0, world.stderr.text)
      const keys = world.calls.map(([, pairs]) => (pairs as string[][])[0]![0])
      assert.deepEqual(keys, [Buffer.from('café').toString('latin1'), 'b'])
    }
    const world = fakeWorld({ methods, stdin: latin1('put caf\u00e9 1\n') })
    assert.equal(await world.run('shell'), 2)
    assert.match(world.stderr.text, /standard input: line 1 is not UTF-8/)
    assert.deepEqual(world.calls, [])
  })

  it('are read as node settings', async () => {
    for (const save of Object.values(ENCODINGS)) {
      let started: NodeConfig | undefined
      const world = fakeWorld({
        startNode(config) {
          started = config
          world.signals.emit('SIGTERM')
          return new Promise(() => {})
        },
      })
      const file = await saved(save('{"clusterName": "café"}\n'))
      assert.equal(await world.run('serve', '--config', file), 0, world.stderr.text)
      assert.equal(started?.clusterName, 'café')
    }
    for (const [content, message] of [
      [latin1('{\n"clusterName": "caf\u00e9"}'), /saved-\d+: line 2 is not UTF-8.*Check --config/],
      ['{"clusterName":\n"\\ud83d"}', /saved-\d+: line 2 contains \\ud83d, an unpaired surrogate/],
    ] as const) {
      const world = fakeWorld()
      assert.equal(await world.run('serve', '--config', await saved(content)), 2)
      assert.match(world.stderr.text, message)
    }
  })
})
