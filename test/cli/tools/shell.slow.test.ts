import assert from 'node:assert/strict'
import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { after, before, describe, it } from 'node:test'
import { UnavailableError } from '../../../src/common/errors.ts'
import { UsageError } from '../../../src/cli/failure.ts'
import { historyFile, loadHistory, saveHistory } from '../../../src/cli/commands/tools/shell.ts'
import { splitWords } from '../../../src/cli/input/shell-words.ts'
import { LiveCluster } from '../../support/live-cluster.ts'
import { needs } from '../../support/needs.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { until } from '../../support/until.ts'
import { realWorld } from '../support/balsa.ts'
import { entry, fakeWorld } from '../support/fake-context.ts'

describe('the words of a line', () => {
  const lines: [string, string[]][] = [
    ['', []],
    ['   ', []],
    ['get a', ['get', 'a']],
    ['  put\ta   b  ', ['put', 'a', 'b']],
    ['put greeting "hello world"', ['put', 'greeting', 'hello world']],
    [`put 'a "b"' "c 'd'"`, ['put', 'a "b"', "c 'd'"]],
    ['put a ""', ['put', 'a', '']],
    [`put a ''`, ['put', 'a', '']],
    ['put a b"c d"e', ['put', 'a', 'bc de']],
    [String.raw`put "a\n\t\"\\\q" b\ c`, ['put', 'a\n\t"\\q', 'b c']],
    [String.raw`put 'a\n' x`, ['put', 'a\\n', 'x']],
    ['# nothing', []],
    ['get a#b # c', ['get', 'a#b']],
  ]
  for (const [line, words] of lines) {
    it(`of ${JSON.stringify(line)} are ${JSON.stringify(words)}`, () => {
      assert.deepEqual(splitWords(line), words)
    })
  }

  it('are rejected for an unclosed quote or a trailing backslash', () => {
    assert.throws(() => splitWords('put a "b'), new UsageError('unterminated " in column 7'))
    assert.throws(() => splitWords("put 'a"), /unterminated ' in column 5/)
    assert.throws(() => splitWords('put a\\'), /ends in a backslash/)
  })
})

describe('balsa shell', () => {
  const store = () => {
    const kept = new Map<string, string>()
    let revision = 0
    return {
      read: (keys: readonly (string | Uint8Array)[]) => {
        const entries = keys.map((key) => {
          const value = kept.get(Buffer.from(key).toString())
          return value === undefined ? undefined : entry(Buffer.from(key), value)
        })
        return Promise.resolve({ revision, entries })
      },
      putMany: (pairs: readonly (readonly [string | Uint8Array, string | Uint8Array])[]) => {
        for (const [key, value] of pairs) kept.set(Buffer.from(key).toString(), Buffer.from(value).toString())
        return Promise.resolve({ revision: ++revision })
      },
      delete: (key: string | Uint8Array) =>
        Promise.resolve({ deleted: kept.delete(Buffer.from(key).toString()), revision: ++revision }),
    }
  }

  it('runs the lines of standard input with a single client', async () => {
    const stdin = 'put a "1 2"\nget a\n\n# a comment\ndelete a\n'
    const world = fakeWorld({ methods: store(), stdin })
    assert.equal(await world.run('shell'), 0)
    assert.equal(world.stdout.text, 'OK (revision 1)\n1 2\ndeleted (revision 2)\n')
    assert.equal(world.stderr.text, '')
    assert.equal(world.connections.length, 1)
    assert.equal(world.open, 0)
  })

  it('continues after errors and exits with the code of the last one', async () => {
    const methods = { ...store(), delete: () => Promise.reject(new UnavailableError('no leader')) }
    const stdin = 'git a\nput a\nput a -\nput "a\ndelete a\nget missing\nput a 1\n'
    const world = fakeWorld({ methods, stdin })
    assert.equal(await world.run('shell'), 1)
    assert.match(
      world.stderr.text,
      /unknown command 'git'[^]*"a" has no value[^]*cannot read standard input in the shell[^]*unterminated[^]*no leader/,
    )
    assert.equal(world.stdout.text, 'OK (revision 1)\n')
  })

  it('supports exit and help', async () => {
    const world = fakeWorld({ methods: store(), stdin: 'help\nexit\nput a 1\n' })
    assert.equal(await world.run('shell'), 0)
    assert.match(world.stdout.text, /keys:\n +put +set one or more keys[^]*members[^]*Ctrl-D/)
    assert.equal(world.calls.length, 0)
  })

  it('passes its options to every line, which may override them', async () => {
    const stdin = 'get a\nget a --consistency linearizable\n'
    const world = fakeWorld({ methods: store(), stdin })
    await world.run('shell', '--json', '--timeout', '2s', '--consistency', 'stale', '--endpoints', 'h:1')
    assert.deepEqual(
      world.calls.map((call) => call[2]),
      [
        { timeoutMs: 2000, consistency: 'stale', times: true },
        { timeoutMs: 2000, consistency: 'linearizable', times: true },
      ],
    )
    assert.deepEqual(world.connections, [
      { endpoints: ['h:1'], timeoutMs: 2000, tls: undefined, login: undefined, name: 'balsa shell' },
    ])
    assert.equal(world.stdout.text, '{"revision":0,"entries":[null]}\n'.repeat(2))
  })

  it('refuses a line that is meant for another cluster or user', async () => {
    const stdin = 'put a 1 --endpoints h:2\nput a 1 --user ada:secret\nput a 1 --endpoints h:1\n'
    const world = fakeWorld({ methods: store(), stdin })
    assert.equal(await world.run('shell', '--endpoints', 'h:1'), 2)
    assert.equal(world.stderr.text.match(/start a new shell/g)?.length, 2)
    assert.equal(world.calls.length, 1)
  })

  it('supports neither serve nor a nested shell', async () => {
    const world = fakeWorld({ methods: store(), stdin: 'serve\nshell\n' })
    assert.equal(await world.run('shell'), 2)
    assert.match(world.stderr.text, /unknown command 'serve'[^]*unknown command 'shell'/)
  })

  it('keeps no history if standard input is not a terminal', async () => {
    const home = temporaryDirectory()
    const world = fakeWorld({ methods: store(), stdin: 'put a 1\n', env: { HOME: home } })
    await world.run('shell')
    await assert.rejects(stat(join(home, '.balsa_history')), { code: 'ENOENT' })
  })
})

describe('balsa shell with a cluster', () => {
  let cluster: LiveCluster
  let revision: number
  before(async () => {
    cluster = await LiveCluster.start(temporaryDirectory(), 1, 'shell')
    revision = (await cluster.client.put('my city', 'London')).revision
  })
  after(() => cluster[Symbol.asyncDispose]())
  const shell = () => ['shell', '--endpoints', cluster.addresses.join(), '--timeout', '30s']

  it('runs admin commands, including those that open their own connections', async () => {
    const file = join(temporaryDirectory(), 'backup')
    const world = realWorld({ stdin: `health\nmembers\nrole add readers\nrole\nbackup '${file}'\n` })
    assert.equal(await world.run(...shell()), 0, world.stderr.text)
    assert.match(world.stdout.text, / SERVING[^]*n1[^]*readers/)
    assert.ok((await stat(file)).size > 0)
  })

  it('supports completion on a terminal, and survives a command interrupted by Ctrl-C', async () => {
    const stdin = Object.assign(new PassThrough(), { isTTY: true })
    const world = realWorld({ stdin, env: { HOME: temporaryDirectory() } })
    world.stdout.isTTY = true
    const shows = (pattern: RegExp) =>
      until(`${pattern}`, () => pattern.test(world.stdout.text), { evidence: () => world.stdout.text })
    // Readline reads the real environment, and disables line editing on a dumb terminal.
    process.env.TERM = 'xterm'
    const ended = world.run(...shell())
    await shows(/balsa> /)
    stdin.write('wat\t')
    await shows(/watch /)
    stdin.write('my\t')
    await shows(/my\\ city /)
    stdin.write(`--from-revision ${revision}\r`)
    await shows(/London/)
    world.signals.emit('SIGINT')
    await shows(/London[^]*balsa> /)
    stdin.write('top\r')
    await shows(/reads\/s[^]*Press Ctrl-C/)
    world.signals.emit('SIGINT')
    await shows(/reads\/s[^]*balsa> /)
    stdin.write('get "my city"\rexit\r')
    assert.equal(await ended, 0)
    assert.match(world.stdout.text, /London[^]*London/)
    assert.equal(world.stderr.text, '')
  })

  it('stops a script on a signal, after its command has cleaned up', async () => {
    const world = realWorld({ stdin: 'elect boss\nput boss/late 1\n' })
    const ended = world.run(...shell())
    await world.stdout.waitFor(/elected/)
    world.signals.emit('SIGTERM')
    assert.equal(await ended, 143)
    assert.equal(await cluster.client.count({ prefix: 'boss/' }), 0)
  })
})

describe('the shell history', () => {
  it('omits passwords and tokens', () => {
    const path = historyFile({ HOME: temporaryDirectory() })!
    saveHistory(path, [
      'user add ada x',
      'user --json password ada x',
      'get a --token=x',
      'user revoke-token x',
      'issuer explain x',
      `user revoke YWRh.1800000000+.${'A'.repeat(43)}`,
      `explain eyJh.eyJz.${'A'.repeat(86)}`,
      'user grant ada root',
    ])
    assert.deepEqual(loadHistory(path), ['user grant ada root'])
  })

  it(
    'is stored oldest first, readable only by its owner, and loaded newest first',
    needs('posix'),
    async () => {
      const home = temporaryDirectory()
      const path = historyFile({ XDG_STATE_HOME: join(home, 'state') })!
      assert.deepEqual(loadHistory(path), [])
      saveHistory(path, ['get b', 'get a'])
      assert.equal(await readFile(path, 'utf8'), 'get a\nget b\n')
      assert.equal((await stat(path)).mode & 0o777, 0o600)
      assert.deepEqual(loadHistory(path), ['get b', 'get a'])
      assert.equal(historyFile({ HOME: home }), join(home, '.balsa_history'))
    },
  )
})
