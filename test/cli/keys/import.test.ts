import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { PassThrough, Readable } from 'node:stream'
import { before, describe, it } from 'node:test'
import { toPairs } from '../../../src/client/calls/arguments.ts'
import { InvalidArgumentError, OutcomeUnknownError } from '../../../src/common/errors.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { entry, type FakeMethods, fakeWorld } from '../support/fake-context.ts'

let directory = ''
before(() => {
  directory = temporaryDirectory()
})

const accepting: FakeMethods = {
  putMany: () => Promise.resolve({ revision: 1 }),
  transaction: () => Promise.resolve({ revision: 1, succeeded: true, results: [] }),
}

async function run(name: string, text: string | Buffer, flags: string[] = [], methods = accepting) {
  const file = join(directory, name)
  await writeFile(file, text)
  const world = fakeWorld({ methods })
  const code = await world.run('import', file, ...flags)
  const pairs = world.calls.flatMap(([method, given]) =>
    method === 'putMany' ? (given as [string, string][]) : [],
  )
  return { code, keys: Object.fromEntries(pairs), errors: world.stderr.text, world }
}

const base64 = (text: string): string => Buffer.from(text).toString('base64')
const lines = (...records: object[]): string => records.map((each) => `${JSON.stringify(each)}\n`).join('')
const numbered = (count: number) =>
  Array.from({ length: count }, (_, at) => ({ key: `k${at + 1}`, value: 'v' }))

describe('balsa import of records', () => {
  const kvs = [{ key: base64('a'), create_revision: 2, mod_revision: 2, version: 1, value: base64('1') }]
  const entries = [
    null,
    { key: 'a', value: '1', encoding: 'utf8', createRevision: 2, modRevision: 2, version: 1 },
  ]
  const header = { cluster_id: 1, revision: 2 }

  for (const [name, content] of Object.entries({
    'consul kv export': [{ key: 'a', flags: 0, value: base64('1') }],
    'etcdctl get': { header, kvs, count: 1 },
    'the kvs of etcdctl get': kvs,
    'balsa get --json': { revision: 2, entries },
    'balsa get --json with sorted fields': { entries, revision: 2 },
  })) {
    it(`reads ${name}, wherever the input is split`, async () => {
      const text = JSON.stringify(content, undefined, '\t')
      const { keys, errors } = await run('dump.json', text)
      assert.deepEqual(
        [keys, errors.replace(/^balsa: reading .* as an? (Consul|etcd) export.*\n/, '')],
        [{ a: '1' }, 'imported 1 key\n'],
      )
      const world = fakeWorld({ methods: accepting, stdin: Readable.from([...text]) })
      assert.equal(await world.run('import', '-', '--prefix', 'p/'), 0, world.stderr.text)
      assert.deepEqual(world.calls.at(-1)![1], [['p/a', '1']])
    })

    it(`reads ${name} below a comment`, async () => {
      for (const comment of ['// staging\n', '# a\r\n\r\n# [b] {c}\r\n', '/* a\n * b */ ']) {
        const text = comment + JSON.stringify(content, undefined, 2)
        for (const file of ['dump.json', 'dump.jsonc', 'dump.yaml', 'dump.txt'])
          assert.deepEqual((await run(file, text, ['--prefix', 'p/'])).keys, { 'p/a': '1' }, file)
        const world = fakeWorld({ methods: accepting, stdin: Readable.from([...text]) })
        assert.equal(await world.run('import', '-'), 0, world.stderr.text)
        assert.deepEqual(world.calls.at(-1)![1], [['a', '1']])
      }
    })

    it(`reads ${name} with a comment above any line, or with trailing commas`, async () => {
      const rows = JSON.stringify(content, undefined, 2).split('\n')
      const texts = rows.flatMap((_, at) =>
        ['// "a" [b]', '/* {\n */'].map((comment) => rows.toSpliced(at, 0, comment).join('\r\n')),
      )
      for (const text of [...texts, rows.join('\n').replaceAll(/(?<![[{])\n *[\]}]/g, ',$&')])
        for (const top of ['', '// staging\n']) {
          const { code, errors, keys } = await run('dump.json', top + text, ['--prefix', 'p/'])
          assert.deepEqual([code, keys], [0, { 'p/a': '1' }], `${top}${text}\n${errors}`)
          const world = fakeWorld({ methods: accepting, stdin: Readable.from([...(top + text)]) })
          assert.equal(await world.run('import', '-'), 0, world.stderr.text)
          assert.deepEqual(world.calls.at(-1)![1], [['a', '1']])
        }
    })
  }

  it('keeps what looks like a comment in a string, and refuses a stray slash or an open comment', async () => {
    assert.deepEqual((await run('a', '{"key":"//a", /* " */ "value":"/* b */",}')).keys, { '//a': '/* b */' })
    for (const rest of ['/\n', '/', `/* ${lines(...numbered(1))}`])
      assert.match((await run('a', lines(...numbered(1)) + rest)).errors, /line [23]: expected a record/)
  })

  it('takes a single key and value with a comment or a trailing comma for settings', async () => {
    for (const text of ['{"key":"a", /* b */ "value":"c"}', '{"key":"a","value":"c",}'])
      assert.deepEqual((await run('a.json', text, ['--prefix', ''])).keys, { key: 'a', value: 'c' })
  })

  it('takes commented entries with nothing but keys and values for settings', async () => {
    for (const rest of [{}, { title: 'x' }]) {
      const rows = JSON.stringify({ entries: numbered(3), ...rest }, undefined, 2).split('\n')
      for (let at = 1; at < rows.length; at++)
        for (const top of ['', '// menu\n']) {
          const text = top + rows.toSpliced(at, 0, '// note').join('\n')
          assert.equal((await run('a.jsonc', text, ['--prefix', ''])).keys['entries/1/key'], 'k2', text)
        }
    }
  })

  it('finds a comment at the end of many entries before it writes any', async () => {
    const text = `{"entries": ${JSON.stringify(numbered(5000))}, // menu\n "title": "x"}`
    const { code, keys } = await run('a.jsonc', text, ['--prefix', ''])
    assert.deepEqual([code, Object.keys(keys).length, keys.title], [0, 10_001, 'x'])
  })

  it('takes entries for records despite a comma after the last one', async () => {
    for (const top of ['', '// staging\n'])
      for (const count of [1, 2, 5000]) {
        const text = `${top}{"entries": ${JSON.stringify(numbered(count)).replace(/]$/, ',]')}}`
        const { keys } = await run('a.json', text, ['--prefix', ''])
        assert.deepEqual([Object.keys(keys).length, keys.k1], [count, 'v'])
      }
  })

  it('takes entries beside another field for settings, in either order', async () => {
    const entries = numbered(5000)
    for (const content of [
      { entries, title: 'x' },
      { title: 'x', entries },
    ]) {
      const text = JSON.stringify(content)
      const refused = await run('a.json', text)
      assert.deepEqual([refused.code, refused.keys], [2, {}])
      const { code, keys } = await run('a.json', text, ['--prefix', ''])
      assert.deepEqual([code, Object.keys(keys).length, keys.title], [0, 10_001, 'x'])
    }
  })

  it('takes records with a comment at the end for records', async () => {
    for (const content of [numbered(1)[0]!, { revision: 3, entries: numbered(1) }])
      assert.deepEqual((await run('a.json', `${lines(content)}// end`, ['--prefix', ''])).keys, { k1: 'v' })
  })

  it('takes a commented object for settings if it has more fields than the export that it resembles', async () => {
    for (const content of [
      { key: 'id', value: 'secret', encoding: 'utf8', host: 'h' },
      { key: 'id', flags: 0, host: 'h' },
      { revision: 1, host: 'h', entries: [] },
      { header: { cluster_id: 'eu' }, host: 'h' },
      { entries: [{ key: 'a', value: '1', encoding: 'utf8' }], host: 'h' },
    ]) {
      const text = JSON.stringify(content).replace('{', '{ // note\n')
      assert.equal((await run('a.jsonc', text, ['--prefix', ''])).keys.host, 'h', text)
    }
  })

  it('says how to import as records what it takes for settings', async () => {
    const text = `// staging\n${lines(...numbered(1))}`
    assert.match((await run('a.json', text, ['--prefix', ''])).errors, /as settings.* pass --format balsa/)
    assert.deepEqual((await run('a.json', text, ['--format', 'balsa'])).keys, { k1: 'v' })
    assert.doesNotMatch((await run('a.json', '{"a": 1}', ['--prefix', ''])).errors, /as settings/)
  })

  it('takes several objects for records, even with a comment in the first', async () => {
    const text = `{"key":"a", /* b */ "value":"c"}\n${lines(...numbered(1))}`
    assert.deepEqual((await run('a.json', text)).keys, { a: 'c', k1: 'v' })
  })

  it('refuses an export that was turned into YAML, but not a list of settings with a key and a value', async () => {
    const text = `# staging\n- key: a\n  flags: 0\n  value: ${base64('1')}\n`
    const { code, errors, keys } = await run('a.yaml', text, ['--prefix', 'p/'])
    assert.deepEqual([code, keys], [2, {}])
    assert.match(errors, /looks like an export.*--format yaml/)
    assert.equal((await run('a.yaml', text, ['--prefix', 'p/', '--format', 'yaml'])).code, 0)
    const list = await run('a.yaml', '- key: a\n  value: b\n', ['--prefix', ''])
    assert.deepEqual(list.keys, { '0/key': 'a', '0/value': 'b' })
  })

  it('takes a single key and value below a comment for settings, and several for records', async () => {
    const one = await run('a.jsonc', `// app\n${lines(...numbered(1))}`, ['--prefix', ''])
    assert.deepEqual(one.keys, { key: 'k1', value: 'v' })
    assert.deepEqual((await run('a.json', `// app\n${lines(...numbered(2))}`)).keys, { k1: 'v', k2: 'v' })
    assert.match((await run('a.jsonl', `/*\n*/\n${lines(...numbered(1))}{`)).errors, /line 4/)
  })

  it('detects records regardless of the file name', async () => {
    for (const name of ['a.json', 'a.yaml', '.env'])
      assert.deepEqual((await run(name, '{"key":"a","value":"MQ==","entries":[{}]}')).keys, { a: 'MQ==' })
  })

  it('lets --format override the fields', async () => {
    assert.deepEqual((await run('a', '{"key":"YQ==","value":"MQ=="}', ['--format', 'etcd'])).keys, { a: '1' })
    assert.deepEqual((await run('a', '{"key":"a","value":"1","flags":0}', ['--format', 'balsa'])).keys, {
      a: '1',
    })
  })

  it('writes before the end of the input arrives', async () => {
    const stdin = new PassThrough()
    stdin.write(JSON.stringify({ revision: 1, entries: numbered(1001) }).slice(0, -2))
    const putMany = () => {
      if (!stdin.writableEnded) stdin.end(']}')
      return Promise.resolve({ revision: 1 })
    }
    const world = fakeWorld({ methods: { putMany }, stdin })
    await world.run('import', '-')
    assert.equal(world.stderr.text, 'imported 1001 keys\n')
  })

  it('keeps the expiry, and skips expired keys', async () => {
    const { world, errors } = await run(
      'a',
      lines(
        { key: 'a', value: '', ttlMs: 5000 },
        { key: 'b', value: '', lease: '7', ttlMs: 5000, leftMs: 300 },
        { key: 'c', value: '', lease: '8', ttlMs: null, leftMs: 0 },
        { key: 'd', value: '' },
      ),
    )
    const { then } = world.calls.at(-1)![1] as { then: { ttlMs?: number }[] }
    assert.deepEqual(
      then.map(({ ttlMs }) => ttlMs),
      [5000, 300, undefined],
    )
    assert.match(errors, /line 3: keys whose lease has expired are skipped/)
  })

  it('refuses an etcd export without values, but not one that starts with empty ones', async () => {
    const bare = numbered(3000).map(({ key }) => ({ ...kvs[0], key: btoa(key), value: undefined }))
    for (const flags of [[], ['--format', 'etcd']]) {
      const { code, errors, keys } = await run('a', JSON.stringify({ header, kvs: bare }), flags)
      assert.deepEqual([code, keys], [2, {}])
      assert.match(errors, /without --keys-only/)
    }
    for (const value of ['', 'v']) {
      const last = { ...kvs[0], key: btoa('z'), value: btoa(value) }
      const { code, errors, keys } = await run('a', JSON.stringify({ header, kvs: [...bare, last] }))
      assert.deepEqual([code, Object.keys(keys).length, keys.k1, keys.z], [0, 3001, '', value])
      assert.doesNotMatch(errors, /warning/)
    }
  })

  it('does not make a leased key of etcd permanent', async () => {
    const { code, errors, keys } = await run('a', lines({ ...kvs[0], lease: 7 }))
    assert.deepEqual([code, keys], [2, {}])
    assert.match(errors, /line 1: the key has a lease/)
    assert.equal((await run('a', lines({ ...kvs[0], lease: 7, ttlMs: 5000 }))).code, 0)
  })

  it('warns once about each thing that it drops', async () => {
    for (const [record, warning] of [
      [{ key: 'a', value: '', ttl: 5 }, /line 1: ignoring unknown field "ttl"/g],
      [{ key: 'a', value: '', flags: 42 }, /Consul flags are not imported/g],
      [{ key: 'a', value: '', lease: 7 }, /will not expire/g],
      [{ header, kvs, more: true }, /incomplete/g],
    ] as const) {
      const { code, errors } = await run('a', lines(record, record))
      assert.deepEqual([code, errors.match(warning)?.length], [0, 1], errors)
    }
  })

  it('reports the line of a bad record, and the number of keys written', async () => {
    for (const bad of [{ key: '' }, { value: 1 }, { encoding: 'base64' }, { ttlMs: '5s' }, { flags: 0 }]) {
      const { code, errors } = await run('a', lines(...numbered(1001), { key: 'a', value: '!', ...bad }))
      assert.equal(code, 2)
      assert.match(errors, /line 1002: .*\(1000 keys were already written\)/)
    }
  })

  it('finds the line that the cluster refuses', async () => {
    const { code, errors } = await run('a', lines(...numbered(9)), [], {
      putMany: (pairs) =>
        toPairs(pairs).some(([key]) => Buffer.from(key).toString() === 'k7')
          ? Promise.reject(new InvalidArgumentError('too large'))
          : Promise.resolve({ revision: 1 }),
    })
    assert.equal(code, 2)
    assert.match(errors, /line 7: too large \(6 keys were already written\)/)
  })

  it('reports which lines have an unknown outcome', async () => {
    const putMany = () => Promise.reject(new OutcomeUnknownError('no response'))
    const { code, errors, world } = await run('a', lines(...numbered(9)), [], { putMany })
    assert.deepEqual([code, world.calls.map(([name]) => name)], [3, ['scan', 'putMany']])
    assert.match(errors, /lines 1-9: no response \(0 keys were already written, and possibly 9 more\)/)
  })

  it('only lists the changes in a dry run', async () => {
    const getMany = () => Promise.resolve([entry('k1', 'v'), entry('k2', 'old'), undefined])
    const { errors, world } = await run('a', lines(...numbered(3)), ['--dry-run'], { getMany })
    assert.equal(world.stdout.text, 'update\tk2\tv\ncreate\tk3\tv\n')
    assert.equal(errors, 'dry run: 2 of 3 keys would change\n')
  })
})

describe('balsa import of settings', () => {
  for (const [name, text, expected] of [
    [
      'a.json',
      '{\n\t"db": {"id": 12345678901234567890, "v": 1.10, "hosts": ["a\\tb", null], "none": {}}, "<<": "\\/"}',
      {
        'db/id': '12345678901234567890',
        'db/v': '1.10',
        'db/hosts/0': 'a\tb',
        'db/hosts/1': 'null',
        'db/none': '{}',
        '<<': '/',
      },
    ],
    ['entries.json', '{"revision": 1, "entries": ["a"]}', { revision: '1', 'entries/0': 'a' }],
    [
      'a.yml',
      'a: &a {v: 1.10, on: no}\r\nb:\r\n  on: 010 # octal?\r\n  <<: *a\r\nc: |\r\n  x\r\n  y\r\nd:\r\n---\r\n',
      { 'a/v': '1.10', 'a/on': 'no', 'b/v': '1.10', 'b/on': '010', c: 'x\ny\n', d: '' },
    ],
    [
      '.env.local',
      '# note\nexport A = 1.10 # note\nB="x\\ny#"\nC=\'\\n\n$D\'\n\nD=\nE= # note\nF=a=b c',
      { A: '1.10', B: 'x\ny#', C: '\\n\n$D', D: '', E: '', F: 'a=b c' },
    ],
  ] as const) {
    it(`stores each leaf of ${name} as written`, async () => {
      const { keys, errors } = await run(name, text, ['--prefix', 'app/'])
      const prefixed = Object.entries(expected).map(([key, value]) => [`app/${key}`, value])
      assert.deepEqual(keys, Object.fromEntries(prefixed), errors)
      assert.match((await run(name, text)).errors, /pass --prefix/)
    })
  }

  it('writes nothing if a line is invalid or ambiguous', async () => {
    for (const [format, text, message] of [
      ['json', '{"a": {"x": 1},\n"a": {"y": 2}}', 'duplicate key "a", first defined on line 1'],
      ['json', '{"a": {"b": 1},\n"a/b": 2}', 'duplicate key "a/b"'],
      ['json', '{"a":\nTrue,\n"b": 1}', 'invalid JSON'],
      ['json', '{"a": 1,\n,}\n', 'invalid JSON'],
      ['json', '{"a":\n[', 'invalid JSON'],
      ['json', '{\n"a": "\\ud83d"}', 'unpaired surrogate'],
      ['yaml', 'a: 1\nb: c: d', 'invalid YAML'],
      ['yaml', 'a: 1\nb: !vault x', 'unsupported tag'],
      ['yaml', 'a: 1\nb: *c', 'unknown alias'],
      ['yaml', 'a: 1\nb: &b [*b]', 'nested too deeply'],
      ['yaml', 'a: 1\nb: {{ c }}', 'a key must be a string'],
      ['yaml', 'a: 1\n--- {a: 2}', '"a" has another value'],
      ['env', 'A=1\nA=2', 'duplicate key "A"'],
      ['env', 'A=1\nB 2', 'expected NAME=value'],
      ['env', 'A=1\nB=a#b', 'ambiguous #'],
      ['env', 'A=1\nB=#fff', 'ambiguous #'],
      ['env', 'A=1\nB="C:\\temp"', 'ambiguous backslash'],
      ['env', 'A=1\nB="x\nC="y"', 'the quotes of B'],
    ] as const) {
      const { code, keys, errors } = await run('a', text, ['--format', format, '--prefix', ''])
      assert.deepEqual([code, keys], [2, {}], text)
      assert.ok(errors.includes(`line 2: ${message}`), errors)
    }
  })
})

describe('balsa import of what only looks like a Consul export', () => {
  const records = (...values: string[]) =>
    JSON.stringify(values.map((value, i) => ({ key: `k${i}`, flags: 0, value })))

  it('refuses to guess, and writes nothing', async () => {
    const { code, keys, errors } = await run('decoded', records('true', '8080', ''))
    assert.deepEqual([code, keys], [2, {}])
    assert.match(errors, /"true" may be text as well as base64. Pass --format consul .* or --format balsa/)
    assert.deepEqual((await run('decoded', records('true'), ['--format', 'balsa'])).keys, { k0: 'true' })
    assert.equal((await run('decoded', records('true'), ['--format', 'consul'])).code, 0)
  })

  it('names the format of a real one, which may have binary values', async () => {
    const { code, errors } = await run('real', records(base64('true'), base64('8080'), '/////w=='))
    assert.equal(code, 0)
    assert.match(errors, /as a Consul export/)
  })
})

describe('balsa import of common settings files', () => {
  /** The fake client shows bytes as Latin-1. */
  const E_ACUTE = Buffer.from('é').toString('latin1')
  const settings = (name: string, text: string, ...flags: string[]) =>
    run(name, text, ['--prefix', '', ...flags])

  it('merges YAML documents, unless they disagree', async () => {
    assert.deepEqual((await settings('a.yml', 'a: 1\n---\n---\na: 1\nb: 2\n')).keys, { a: '1', b: '2' })
    const profiles = 'a: 1\n---\na: 2\n'
    assert.match(
      (await settings('a.yml', profiles)).errors,
      /line 3: "a" has another value on line 1.*--document 1 to 2/,
    )
    assert.deepEqual((await settings('a.yml', profiles, '--document', '2')).keys, { a: '2' })
    assert.match((await settings('a.yml', profiles, '--document', '3')).errors, /no document 3/)
  })

  it('reads JSON with comments and trailing commas', async () => {
    for (const head of ['', '// "header {\n', '/* a\n{ b */ '])
      assert.deepEqual(
        (await settings('a.json', `${head}{\n // it's "x\n "u": "http://a/*b*/", /* c */ "n": [1,],\n}`))
          .keys,
        { u: 'http://a/*b*/', 'n/0': '1' },
      )
  })

  it('reads .properties as Java does', async () => {
    const text =
      '# c \\\n! d\r\n a.b = x=y \nc:1\nd 2\ne\nf\\ g\\:=\\u00e9\\n\\q\\\\\nh=a,\\\n   #b\nc=3\ni=\\'
    const { keys, errors } = await settings('a.properties', text)
    assert.deepEqual(keys, {
      'a.b': 'x=y ',
      c: '3',
      d: '2',
      e: '',
      'f g:': `${E_ACUTE}\nq\\`,
      h: 'a,#b',
      i: '',
    })
    assert.match(errors, /line 10: "c" is defined again/)
    assert.match((await settings('a.properties', '\na=C:\\users')).errors, /line 2: \\u must be followed/)
    for (const encoding of ['latin1', 'utf8', 'utf16le'] as const)
      assert.deepEqual((await run('a.properties', Buffer.from('a=é', encoding), ['--prefix', ''])).keys, {
        a: E_ACUTE,
      })
  })
})
