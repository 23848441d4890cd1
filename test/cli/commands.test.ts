import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { Command } from 'commander'
import { COMMANDS } from '../../src/cli/program.ts'
import { addCommands, newProgram } from '../../src/cli/run.ts'
import {
  CompactedError,
  InvalidArgumentError,
  OutcomeUnknownError,
  ResourceExhaustedError,
  TimeoutError,
  UnavailableError,
} from '../../src/common/errors.ts'
import { entry, fakeWorld, type FakeOptions } from './support/fake-context.ts'
import { promiseOf } from '../../src/client/calls/promise.ts'

const DEFAULTS = { timeoutMs: 5000, consistency: 'linearizable' }

function reading(...found: (ReturnType<typeof entry> | undefined)[]): FakeOptions {
  return { methods: { read: () => Promise.resolve({ revision: 9, entries: found }) } }
}

const putting: FakeOptions = { methods: { putMany: () => Promise.resolve({ revision: 7 }) } }

describe('balsa get', () => {
  it('prints the value and a newline', async () => {
    const world = fakeWorld(reading(entry('greeting', 'hello')))
    assert.equal(await world.run('get', 'greeting'), 0)
    assert.equal(world.stdout.text, 'hello\n')
    assert.equal(world.stderr.text, '')
    assert.deepEqual(world.calls, [['read', ['greeting'], DEFAULTS]])
    assert.equal(world.open, 0)
  })

  it('reports a missing key on standard error, prints the others with their keys, and exits with 1', async () => {
    const world = fakeWorld(reading(entry('a', '1'), undefined, entry('c', '3')))
    assert.equal(await world.run('get', 'a', 'b', 'c'), 1)
    assert.equal(world.stdout.text, 'a\t1\nc\t3\n')
    assert.equal(world.stderr.text, 'balsa: key not found: b\n')
  })

  it('prints nothing on standard output for a single missing key', async () => {
    const world = fakeWorld(reading(undefined))
    assert.equal(await world.run('get', '--hex', 'ff00'), 1)
    assert.equal(world.stdout.text, '')
    assert.equal(world.stderr.text, 'balsa: key not found: ff00\n')
  })

  it('fails if its output is lost, but not if the reader closed the pipe', async () => {
    for (const [code, exitCode] of [
      ['ENOSPC', 6],
      ['EPIPE', 0],
    ] as const) {
      const world = fakeWorld(reading(entry('a', '1')))
      world.stdout.on('error', () => {})
      world.stdout._write = (_chunk, _encoding, done) => done(Object.assign(new Error(code), { code }))
      assert.equal(await world.run('get', 'a'), exitCode, code)
    }
  })

  it('reads at an older revision, and shows that revision', async () => {
    const world = fakeWorld(reading(entry('a', '1')))
    assert.equal(await world.run('get', 'a', '--revision', '9', '--json'), 0)
    assert.deepEqual(world.calls, [['read', ['a'], { ...DEFAULTS, revision: 9, times: true }]])
    assert.equal((JSON.parse(world.stdout.text) as { revision: number }).revision, 9)
    for (const wrong of ['0', '-1', '1.5', 'x', '9007199254740993']) {
      assert.equal(await fakeWorld({}).run('get', 'a', `--revision=${wrong}`), 2, wrong)
    }
  })

  it('reports the oldest readable revision if the requested one is compacted', async () => {
    const error = new CompactedError('the oldest that can be read is 5', { oldestRevision: 5 })
    const world = fakeWorld({ methods: { read: () => Promise.reject(error) } })
    assert.equal(await world.run('get', 'a', '--revision', '2', '--json'), 3)
    const { error: shown } = JSON.parse(world.stderr.text) as { error: Record<string, unknown> }
    assert.equal(shown.code, 'COMPACTED')
    assert.equal(shown.message, 'the oldest that can be read is 5')
  })

  it('omits the newline with --raw', async () => {
    const world = fakeWorld(reading(entry('a', '1'), entry('b', '')))
    assert.equal(await world.run('get', 'a', 'b', '--raw'), 0)
    assert.equal(world.stdout.text, '1')
  })

  it('prints binary data unchanged', async () => {
    const world = fakeWorld(reading(entry('a', new Uint8Array([0xff, 0, 0x80]))))
    await world.run('get', 'a', '--raw')
    assert.deepEqual([...world.stdout.bytes], [0xff, 0, 0x80])
  })

  it('accepts keys and prints values in hexadecimal and base64', async () => {
    const hex = fakeWorld(reading(entry('a', new Uint8Array([0xff, 0]))))
    await hex.run('get', '--hex', 'FF61')
    assert.equal(hex.stdout.text, 'ff00\n')
    assert.deepEqual(hex.calls[0]![1], ['\u00ffa'])
    const base64 = fakeWorld(reading(entry('a', new Uint8Array([0xff, 0]))))
    await base64.run('get', '--base64', '/2E=')
    assert.equal(base64.stdout.text, '/wA=\n')
    assert.deepEqual(base64.calls[0]![1], ['\u00ffa'])
  })

  it('prints JSON in the documented format', async () => {
    const world = fakeWorld(reading(entry('é', 'ü', 4), undefined, entry('b', new Uint8Array([0xff]), 5)))
    assert.equal(await world.run('get', 'é', 'x', 'b', '--json'), 1)
    const times = { created: null, createdApproximate: false, modified: null, modifiedApproximate: false }
    assert.deepEqual(JSON.parse(world.stdout.text), {
      revision: 9,
      entries: [
        { key: 'é', value: 'ü', encoding: 'utf8', createRevision: 4, modRevision: 4, version: 1, ...times },
        null,
        {
          key: 'Yg==',
          value: '/w==',
          encoding: 'base64',
          createRevision: 5,
          modRevision: 5,
          version: 1,
          ...times,
        },
      ],
    })
  })
})

describe('balsa put', () => {
  it('puts one pair and prints the revision', async () => {
    const world = fakeWorld(putting)
    assert.equal(await world.run('put', 'greeting', 'hello'), 0)
    assert.equal(world.stdout.text, 'OK (revision 7)\n')
    assert.deepEqual(world.calls, [['putMany', [['greeting', 'hello']], DEFAULTS]])
  })

  it('puts several pairs in one call', async () => {
    const world = fakeWorld(putting)
    assert.equal(await world.run('put', 'a', '1', 'b', '', '--json'), 0)
    assert.deepEqual(JSON.parse(world.stdout.text), { revision: 7 })
    assert.deepEqual(world.calls[0]![1], [
      ['a', '1'],
      ['b', ''],
    ])
  })

  it('puts one pair with a TTL', async () => {
    const world = fakeWorld({ methods: { put: () => Promise.resolve({ revision: 7 }) } })
    assert.equal(await world.run('put', 'a', '1', '--ttl', '30s'), 0)
    assert.deepEqual(world.calls, [['put', 'a', '1', { ...DEFAULTS, ttlMs: 30_000 }]])
  })

  it('puts several pairs with a TTL', async () => {
    const world = fakeWorld(putting)
    assert.equal(await world.run('put', 'a', '1', 'b', '2', '--ttl', '30s'), 0)
    assert.deepEqual(world.calls[0]!.at(-1), { ...DEFAULTS, ttlMs: 30_000 })
  })

  it('reads a value from standard input, byte for byte', async () => {
    const world = fakeWorld({ ...putting, stdin: new Uint8Array([0xff, 0, 10]) })
    assert.equal(await world.run('put', 'a', '-'), 0)
    assert.deepEqual(world.calls[0]![1], [['a', '\u00ff\u0000\n']])
  })

  it('reads hexadecimal from standard input with --hex', async () => {
    const world = fakeWorld({ ...putting, stdin: 'ff 00\n' })
    assert.equal(await world.run('put', '--hex', '61', '-'), 0)
    assert.deepEqual(world.calls[0]![1], [['a', '\u00ff\u0000']])
  })

  it('accepts arguments that start with a dash after --', async () => {
    const world = fakeWorld(putting)
    assert.equal(await world.run('put', '--', '-k', '--json'), 0)
    assert.deepEqual(world.calls[0]![1], [['-k', '--json']])
    assert.equal(world.stdout.text, 'OK (revision 7)\n')
  })

  const wrong: [string, string[], RegExp][] = [
    ['a key without a value', ['put', 'a', '1', 'b'], /"b" has no value/],
    ['no arguments', ['put'], /missing required argument/],
    ['two values from standard input', ['put', 'a', '-', 'b', '-'], /only one value can be "-"/],
    ['hexadecimal that is none', ['put', '--hex', '6', '61'], /"6" is not valid hex.*68656c6c6f/],
    ['base64 that is none', ['put', '--base64', 'YQ==', 'a$'], /"a\$" is not valid base64/],
    ['two notations', ['put', '--base64', '--hex', 'YQ==', 'YQ=='], /cannot be used with/],
    ['an unknown option', ['put', '--jsn', 'a', 'b'], /unknown option --jsn; did you mean --json/],
    ['a time-out without a unit', ['put', 'a', 'b', '--timeout', '5'], /--timeout.*500ms, 5s, 1m/],
    ['a consistency that is none', ['get', 'a', '--consistency', 'maybe'], /linearizable, stale, lease/],
    ['an endpoint without a port', ['get', 'a', '--endpoints', 'localhost'], /"localhost" is not host:port/],
    ['an unknown command', ['gte', 'a'], /unknown command 'gte'[^]*get/],
    ['too many arguments', ['delete', 'a', 'b'], /too many arguments/],
  ]
  for (const [what, args, message] of wrong) {
    it(`refuses ${what} with exit code 2, before it connects`, async () => {
      const world = fakeWorld()
      assert.equal(await world.run(...args), 2)
      assert.match(world.stderr.text, message)
      assert.doesNotMatch(world.stderr.text, /\n {4}at /)
      assert.equal(world.stdout.text, '')
      assert.equal(world.connections.length, 0)
    })
  }
})

describe('balsa delete', () => {
  it('exits with 0 if the key was deleted, and supports common aliases', async () => {
    for (const name of ['delete', 'del', 'rm']) {
      const world = fakeWorld({
        methods: { delete: () => Promise.resolve({ deleted: true, revision: 3 }) },
      })
      assert.equal(await world.run(name, 'a'), 0)
      assert.equal(world.stdout.text, 'deleted (revision 3)\n')
    }
  })

  it('exits with 1 if there was no such key', async () => {
    const methods = { delete: () => Promise.resolve({ deleted: false, revision: 3 }) }
    const world = fakeWorld({ methods })
    assert.equal(await world.run('delete', 'a'), 1)
    assert.equal(world.stdout.text, '')
    assert.match(world.stderr.text, /key not found: a/)
    const json = fakeWorld({ methods })
    assert.equal(await json.run('--json', 'delete', 'a'), 1)
    assert.deepEqual(JSON.parse(json.stdout.text), { deleted: false, revision: 3 })
    assert.equal(json.stderr.text, '')
  })
})

describe('balsa cas', () => {
  const succeeding: FakeOptions = {
    methods: {
      cas: () => Promise.resolve({ succeeded: true, revision: 8 }),
      transaction: () =>
        Promise.resolve({
          succeeded: true,
          revision: 8,
          results: [{ entries: [], more: false }, {}] as never,
        }),
    },
  }
  const ifAbsent = ['cas', 'k', { absent: true }, 'new', DEFAULTS]
  const guarded = (condition: object, value = 'new') => [
    'transaction',
    {
      if: [{ key: 'k', ...condition }],
      then: [
        { scan: { key: 'k' }, keysOnly: true },
        { put: 'k', value },
      ],
      else: [{ get: 'k' }],
    },
    DEFAULTS,
  ]
  const forms: [string[], unknown][] = [
    [['cas', 'k', 'old', 'new'], guarded({ value: 'old' })],
    [['cas', 'k', '--if-revision', '12', 'new'], guarded({ modRevision: 12 })],
    [['cas', '--if-revision', '12', 'k', 'new'], guarded({ modRevision: 12 })],
    [['cas', 'k', '--absent', 'new'], ifAbsent],
    [['cas', 'k', '--absent', '--', 'new'], ifAbsent],
    [['cas', 'k', '--if-revision=12', 'new', '--timeout', '5s'], guarded({ modRevision: 12 })],
    [['cas', '--', 'k', 'old', 'new'], guarded({ value: 'old' })],
  ]
  for (const [args, request] of forms) {
    it(`accepts ${args.join(' ')}`, async () => {
      const world = fakeWorld(succeeding)
      assert.equal(await world.run(...args), 0)
      assert.deepEqual(world.calls, [request])
      assert.equal(world.stdout.text, 'OK (revision 8)\n')
    })
  }

  it('sets a key with a TTL', async () => {
    const world = fakeWorld(succeeding)
    assert.equal(await world.run('cas', 'k', '--absent', 'new', '--ttl', '1m'), 0)
    assert.deepEqual(world.calls, [['cas', 'k', { absent: true }, 'new', { ...DEFAULTS, ttlMs: 60_000 }]])
  })

  it('reads the old or the new value from standard input', async () => {
    const old = fakeWorld({ ...succeeding, stdin: 'x' })
    await old.run('cas', 'k', '-', 'new')
    assert.deepEqual(old.calls, [guarded({ value: 'x' })])
    const fresh = fakeWorld({ ...succeeding, stdin: 'x' })
    await fresh.run('cas', 'k', 'old', '-')
    assert.deepEqual(fresh.calls, [guarded({ value: 'old' }, 'x')])
  })

  it('swaps a key for which a transaction is too large', async () => {
    const transaction = () => Promise.reject(new InvalidArgumentError('too large'))
    const world = fakeWorld({ methods: { ...succeeding.methods, transaction } })
    assert.equal(await world.run('cas', 'k', 'old', 'new'), 0)
    assert.deepEqual(world.calls[1], ['cas', 'k', { value: 'old' }, 'new', DEFAULTS])
    assert.match(world.stderr.text, /warning: could not check .* TTL or lease: too large/)
  })

  it('exits with 1 and shows the current state if the condition fails', async () => {
    const results = [{ entry: entry('k', 'other', 5) }]
    const methods = { transaction: () => Promise.resolve({ succeeded: false, revision: 8, results }) }
    const world = fakeWorld({ methods })
    assert.equal(await world.run('cas', 'k', 'old', 'new'), 1)
    assert.equal(world.stdout.text, '')
    assert.match(world.stderr.text, /not changed: .*revision 5 .*other/)
    const json = fakeWorld({ methods })
    assert.equal(await json.run('cas', 'k', 'old', 'new', '--json'), 1)
    const answer = JSON.parse(json.stdout.text) as { succeeded: boolean; current: { value: string } }
    assert.equal(answer.succeeded, false)
    assert.equal(answer.current.value, 'other')
  })

  const wrong: [string[], RegExp][] = [
    [['cas', 'k', 'old'], /cas takes a key, the expected value and the new value/],
    [['cas', 'k', '--absent', 'old', 'new'], /takes a key and the new value/],
    [['cas', 'k', '--if-revision', 'x', 'new'], /--if-revision.*an integer/],
    [['cas', 'k', '--if-revision', '1', '--absent', 'new'], /cannot be used with/],
    [['cas', 'k', '-', '-'], /only one value can be "-"/],
  ]
  for (const [args, message] of wrong) {
    it(`refuses ${args.join(' ')}`, async () => {
      const world = fakeWorld()
      assert.equal(await world.run(...args), 2)
      assert.match(world.stderr.text, message)
      assert.equal(world.calls.length, 0)
    })
  }
})

describe('global options', () => {
  it('come after the commands in the help, and are not repeated for each', async () => {
    const helpOf = async (...args: string[]) => {
      const world = fakeWorld()
      assert.equal(await world.run(...args, '--help'), 0)
      return world.stdout.text
    }
    const text = await helpOf()
    const firstScreen = text.split('\n', 24).join('\n')
    for (const command of ['cluster start', 'status', 'put', 'get', 'watch', 'lock'])
      assert.ok(firstScreen.includes(`  balsa ${command} `), command)
    assert.match(text, /\n {2}maelstrom .*\n {2}--endpoints /s)
    assert.doesNotMatch(await helpOf('put'), /--tls-ca/)
  })

  const given = ['--endpoints', 'a:1,b:2', '--timeout', '250ms', '--consistency', 'stale', '--json']
  for (const [where, args] of [
    ['before', [...given, 'get', 'k']],
    ['after', ['get', 'k', ...given]],
  ] as const) {
    it(`are accepted ${where} the command`, async () => {
      const world = fakeWorld(reading(entry('k', 'v')))
      assert.equal(await world.run(...args), 0)
      assert.deepEqual(world.connections, [
        { endpoints: ['a:1', 'b:2'], timeoutMs: 250, tls: undefined, login: undefined, name: 'balsa get' },
      ])
      assert.deepEqual(world.calls[0]![2], { timeoutMs: 250, consistency: 'stale', times: true })
      assert.equal((JSON.parse(world.stdout.text) as { revision: number }).revision, 9)
    })
  }

  it('take the endpoints from BALSA_ENDPOINTS, or else use the default', async () => {
    const fromEnv = fakeWorld({ ...reading(entry('k', 'v')), env: { BALSA_ENDPOINTS: '[::1]:7, b:2' } })
    await fromEnv.run('get', 'k')
    assert.deepEqual(fromEnv.connections[0]!.endpoints, ['[::1]:7', 'b:2'])
    const plain = fakeWorld(reading(entry('k', 'v')))
    await plain.run('get', 'k')
    assert.deepEqual(plain.connections[0]!.endpoints, ['127.0.0.1:7001', '127.0.0.1:7002', '127.0.0.1:7003'])
  })

  it('reject an invalid BALSA_ENDPOINTS and name the variable', async () => {
    const world = fakeWorld({ env: { BALSA_ENDPOINTS: 'nowhere' } })
    assert.equal(await world.run('get', 'k'), 2)
    assert.match(world.stderr.text, /BALSA_ENDPOINTS: "nowhere" is not host:port/)
  })
})

describe('errors', () => {
  const cases: [Error, number, string, boolean, RegExp][] = [
    [new UnavailableError('no node answers'), 3, 'UNAVAILABLE', false, /no node answers\n.*--endpoints/],
    [new TimeoutError('5 s are over'), 3, 'TIMEOUT', false, /5 s are over\n.*--timeout/],
    [new OutcomeUnknownError('cut off'), 3, 'OUTCOME_UNKNOWN', true, /cut off\n.*may have been applied/],
    [new ResourceExhaustedError('full'), 3, 'RESOURCE_EXHAUSTED', false, /full\n.*later/],
    [new InvalidArgumentError('key too long'), 2, 'INVALID_ARGUMENT', false, /^balsa: key too long\n$/],
    [new Error('bug'), 70, 'INTERNAL', false, /bug in Balsa[^]*at /],
  ]
  for (const [error, exitCode, code, outcomeUnknown, words] of cases) {
    it(`with code ${code} exit with ${exitCode}, as text and as JSON, and close the client`, async () => {
      const methods = { putMany: () => Promise.reject(error) }
      const world = fakeWorld({ methods })
      assert.equal(await world.run('put', 'a', 'b'), exitCode)
      assert.match(world.stderr.text, words)
      assert.equal(world.stdout.text, '')
      assert.equal(world.open, 0)

      const json = fakeWorld({ methods })
      assert.equal(await json.run('put', 'a', 'b', '--json'), exitCode)
      const told = JSON.parse(json.stderr.text) as { error: { message: string } }
      const reason = code === 'INVALID_ARGUMENT' ? { reason: 'INVALID_REQUEST' } : {}
      assert.deepEqual(told.error, { code, message: told.error.message, outcomeUnknown, ...reason })
      assert.match(told.error.message, new RegExp(error.message))
    })
  }

  it('name the command, not the library method', async () => {
    const error = new InvalidArgumentError('too large')
    const world = fakeWorld({
      methods: { putMany: () => promiseOf('putMany', ['a'], (_, reject) => reject(error)) },
    })
    await world.run('put', 'a', 'b')
    assert.equal(world.stderr.text, 'balsa: put "a": too large\n')
  })

  it('are JSON for usage errors too', async () => {
    const world = fakeWorld()
    assert.equal(await world.run('put', 'a', '--json'), 2)
    const { error } = JSON.parse(world.stderr.text) as { error: { code: string; outcomeUnknown: boolean } }
    assert.equal(error.code, 'INVALID_ARGUMENT')
    assert.equal(error.outcomeUnknown, false)
  })
})

describe('help', () => {
  it('is printed on standard output when requested', async () => {
    const world = fakeWorld()
    assert.equal(await world.run('--help'), 0)
    for (const name of ['serve', 'cluster', 'get', 'put', 'delete', 'cas', 'status', 'shell']) {
      assert.match(world.stdout.text, new RegExp(`^  ${name} `, 'm'))
    }
    const get = fakeWorld()
    assert.equal(await get.run('get', '--help'), 0)
    assert.match(get.stdout.text, /--raw[^]*--timeout/)
  })

  it('lists the options and subcommands of every command in 80 columns', async () => {
    const { context } = fakeWorld()
    const program = newProgram(context).configureOutput({ getOutHelpWidth: () => 80 })
    await addCommands(program, { context, exitCode: 0 }, COMMANDS)
    const lines = (command: Command): string[] => [
      ...command.helpInformation().split('\n'),
      ...command.commands.flatMap(lines),
    ]
    assert.deepEqual(
      lines(program).filter((line) => line.startsWith('  ') && line.length > 80),
      [],
    )
  })

  it('is printed on standard error, as a usage error, if the command is missing', async () => {
    const world = fakeWorld()
    assert.equal(await world.run(), 2)
    assert.match(world.stderr.text, /Usage: balsa/)
    assert.equal(world.stdout.text, '')
  })

  it('prints the version', async () => {
    const world = fakeWorld()
    assert.equal(await world.run('--version'), 0)
    assert.equal(world.stdout.text, '1.2.3\n')
  })
})

describe('balsa compact', () => {
  const compacting: FakeOptions = { methods: { compact: () => Promise.resolve({ revision: 12 }) } }

  it("discards history and prints the store's revision", async () => {
    const world = fakeWorld(compacting)
    assert.equal(await world.run('compact', '7'), 0)
    assert.equal(world.stdout.text, 'compacted the history before revision 7 (current revision 12)\n')
    assert.deepEqual(world.calls.at(-1), ['compact', 7, DEFAULTS])
    const json = fakeWorld(compacting)
    await json.run('compact', '7', '--json')
    assert.deepEqual(JSON.parse(json.stdout.text), { revision: 12 })
  })

  it('requires a single positive integer', async () => {
    for (const wrong of [[], ['0'], ['x'], ['7', '8']]) {
      assert.equal(await fakeWorld(compacting).run('compact', ...wrong), 2, wrong.join(' '))
    }
  })
})

describe('unexpanded shell syntax', () => {
  it('is rejected in the path of a new directory or a missing file', async () => {
    for (const args of [
      ['certs', 'init', '--dir=~/certs'],
      ['cluster', 'start', '--dir=~/balsa'],
      ['restore', 'backup', '--dir', '"~/balsa"'],
      ['restore', 'backup', '--node', 'n1', '--data=$HOME/balsa'],
      ['get', 'a', '--tls-ca=~/ca.crt'],
      ['serve', '--config=~/node.json'],
      ['import', '"/export.jsonl"'],
    ]) {
      const world = fakeWorld()
      assert.equal(await world.run(...args), 2, args.join(' '))
      assert.match(
        world.stderr.text,
        /only a shell (?:expands|removes)[.:] use (?:\/|[a-z]:\\)/i,
        args.join(' '),
      )
    }
  })
})

describe('a misspelled environment variable', () => {
  const read = () => Promise.resolve({ revision: 9, entries: [entry('k', 'v')] })

  it('stops a command, unless the setting is also given', async () => {
    const env = { BALSA_ENDPOINT: '10.0.0.1:7001', BALSA_LOCK_TOKEN: '7' }
    for (const args of [['get', 'k'], ['get', 'k', '--json'], ['health'], ['backup', 'file'], ['shell']]) {
      const world = fakeWorld({ methods: { read }, env })
      assert.equal(await world.run(...args), 2)
      assert.match(world.stderr.text, /BALSA_ENDPOINT is not a setting: did you mean BALSA_ENDPOINTS\?/)
    }
    for (const [args, more] of [
      [['--endpoints', 'a:1'], {}],
      [['--token-file', 'a'], { BALSA_ENDPOINTS: 'a:1', BALSA_USERS: 'a' }],
    ] as const) {
      const clear = fakeWorld({ methods: { read }, env: { ...env, ...more } })
      assert.equal(await clear.run('get', 'k', ...args), 0)
      assert.equal(clear.stderr.text, '')
    }
  })
})
