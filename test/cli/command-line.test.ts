import assert from 'node:assert/strict'
import { closeSync, openSync } from 'node:fs'
import { devNull } from 'node:os'
import { Readable } from 'node:stream'
import { describe, it } from 'node:test'
import { Command } from 'commander'
import { COMMANDS } from '../../src/cli/program.ts'
import { addCommands } from '../../src/cli/run.ts'
import { fakeWorld, type FakeOptions } from './support/fake-context.ts'

const DEFAULTS = { timeoutMs: 5000, consistency: 'linearizable' }
const putting: FakeOptions = { methods: { putMany: () => Promise.resolve({ revision: 7 }) } }

describe('a command line', () => {
  it('finds each command by its own name', async () => {
    const program = new Command()
    await addCommands(program, { context: fakeWorld().context, exitCode: 0 }, COMMANDS)
    const names = program.commands.map((command) => command.name())
    assert.deepEqual(names, Object.keys(COMMANDS))
  })

  it('lists the commands in groups, and leaves details to their own help', async () => {
    const world = fakeWorld()
    await world.run('--help')
    assert.match(world.stdout.text, /^Read and write keys:\n +put [^]*^Manage a cluster:\n +status /m)
    assert.doesNotMatch(world.stdout.text, /^Commands:|exits with/m)
    await world.run('help', 'delete')
    assert.match(world.stdout.text, /exits with 1/)
  })

  const wrong: [string, string[], RegExp][] = [
    ['an unknown command in help', ['help', 'gte'], /unknown command 'gte'[^]*get/],
    ['an unknown part of a command in help', ['help', 'cluster', 'halt'], /unknown command 'halt'/],
    ['a list of keys', ['keys', 'a'], /unknown command 'keys': use `balsa ls`/],
    ['the name that another store has for it', ['set', 'a', '1'], /'set': use `balsa put`/],
    ['bytes that are no text', ['put', 'a\uFFFD', '1'], /not UTF-8.*--hex/],
    ['a value that asks for help', ['put', 'a', '-h'], /-h could be .* a key or value.*balsa put -- KEY/],
    ['a value that asks for the version', ['put', 'a', '--version'], /--version could be/],
    ['a value that begins as -V', ['put', 'a', '-Value'], /-Value could be/],
    ['a key that asks for help', ['put', '--help', '1'], /--help could be/],
    ['a value that is an option', ['put', 'a', '--json', 'b', '--json'], /--json could be/],
    ['a value that takes the next key', ['put', 'a', '--timeout', '5s', '1'], /--timeout could be/],
    ['a key that asks for help after another', ['get', 'a', '-h'], /-h could be/],
    ['a new value that is a condition', ['cas', 'a', '1', '--absent'], /--absent could be/],
    ['an old value that is an option', ['cas', 'a', '--json', '1'], /--json could be/],
  ]
  for (const [what, args, message] of wrong) {
    it(`is rejected with ${what}, before doing anything`, async () => {
      const world = fakeWorld()
      assert.equal(await world.run(...args), 2)
      assert.match(world.stderr.text, message)
      assert.equal(world.stdout.text, '')
      assert.equal(world.connections.length, 0)
    })
  }

  it('reports an option with a missing value', async () => {
    const world = fakeWorld()
    assert.equal(await world.run('get', 'a', '--consistency'), 2)
    assert.match(world.stderr.text, /--consistency requires a value.*balsa get -- KEY/)
  })

  it("shows a command's help when options precede it, as in the shell", async () => {
    const world = fakeWorld()
    assert.equal(await world.run('--timeout', '5s', 'help', 'del'), 0)
    assert.match(world.stdout.text, /Usage: balsa delete/)
  })

  it('shows the help for a subcommand', async () => {
    const world = fakeWorld()
    assert.equal(await world.run('help', 'cluster', 'start'), 0)
    assert.match(world.stdout.text, /--base-port/)
  })

  it('accepts a value that starts with a dash but cannot be an option', async () => {
    const world = fakeWorld(putting)
    assert.equal(await world.run('put', '--json', 'a', '-5', 'b', '-----BEGIN KEY', '--timeout', '1s'), 0)
    assert.deepEqual(world.calls, [
      [
        'putMany',
        [
          ['a', '-5'],
          ['b', '-----BEGIN KEY'],
        ],
        { ...DEFAULTS, timeoutMs: 1000 },
      ],
    ])
  })

  it('refuses to read a value without standard input, and explains how to end input on a terminal', async () => {
    const nowhere = openSync(devNull, 'r')
    try {
      for (const fd of [nowhere, 2 ** 20]) {
        const world = fakeWorld({ ...putting, stdin: Object.assign(Readable.from([]), { fd }) })
        assert.equal(await world.run('put', 'a', '-'), 2)
        assert.match(world.stderr.text, /but it is closed or not readable/)
        assert.deepEqual(world.calls, [])
      }
    } finally {
      closeSync(nowhere)
    }
    const typed = Object.assign(Readable.from([Buffer.from('x')]), { isTTY: true, fd: 0 })
    const terminal = fakeWorld({ ...putting, stdin: typed })
    assert.equal(await terminal.run('put', 'a', '-'), 0)
    assert.match(terminal.stderr.text, /Ctrl-D/)
    assert.deepEqual(terminal.calls[0]![1], [['a', 'x']])
  })
})
