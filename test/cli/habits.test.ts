import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Command } from 'commander'
import { normalizeArgs } from '../../src/cli/command-line.ts'
import { COMMANDS } from '../../src/cli/program.ts'
import { addCommands, newProgram } from '../../src/cli/run.ts'
import { splitWords } from '../../src/cli/input/shell-words.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { balsa, balsaIn } from './support/balsa.ts'
import { fakeWorld } from './support/fake-context.ts'
import { explain, UsageError } from '../../src/cli/failure.ts'
import { promiseOf } from '../../src/client/calls/promise.ts'
import { dialTls } from '../../src/client/access/credentials.ts'
import { InvalidArgumentError } from '../../src/common/errors.ts'
import { readFileSync } from 'node:fs'
import { resolve } from 'node:path'

function commandsBelow(command: Command): Command[] {
  return command.commands.flatMap((each) => [each, ...commandsBelow(each)])
}

function nameOf(command: Command): string {
  return command.parent ? `${nameOf(command.parent)} ${command.name()}`.trim() : ''
}

async function load(world = fakeWorld()): Promise<Command> {
  const program = newProgram(world.context)
  await addCommands(program, { context: world.context, exitCode: 0 }, COMMANDS)
  return program
}

/** Parses a command line without running it. Returns the command's name, its operands and the options that were given. */
async function parse(line: string): Promise<unknown[]> {
  const program = await load()
  let parsed: unknown[] = []
  for (const command of commandsBelow(program)) {
    command.action(() => {
      const given = Object.entries(command.optsWithGlobals()).filter(
        ([name]) => command.getOptionValueSourceWithGlobals(name) === 'cli',
      )
      parsed = [nameOf(command), ...command.args, Object.fromEntries(given)]
    })
  }
  await program.parseAsync(normalizeArgs(splitWords(line), program), { from: 'user' })
  return parsed
}

describe('help examples', () => {
  it('exist for every command, and parse', async () => {
    const world = fakeWorld()
    for (const command of commandsBelow(await load(world))) {
      const start = world.stdout.text.length
      command.outputHelp()
      const section = world.stdout.text.slice(start).split(/^Examples?:\n/m)[1]
      assert.ok(section, `${nameOf(command)} has no example`)
      for (const line of section.trim().split('\n')) {
        const [name] = await parse(line.replace(/^ *balsa | [<>] \S+$/g, ''))
        assert.ok(String(name).startsWith(nameOf(command)), line)
      }
    }
  })
})

describe('command lines from other tools', () => {
  const accepted: Record<string, unknown[]> = {
    'get jobs/ --prefix': ['get', { prefix: 'jobs/' }],
    'get "" --prefix --limit 5': ['get', { prefix: '', limit: 5 }],
    'get --prefix --limit 5 jobs/': ['get', { prefix: 'jobs/', limit: 5 }],
    'del jobs/ --prefix --json': ['delete', { prefix: 'jobs/', json: true }],
    'delete --prefix -- a': ['delete', { prefix: 'a' }],
    'delete --prefix --hex': ['delete', { prefix: '--hex' }],
    'delete -- --prefix': ['delete', '--prefix', {}],
    'list --prefix jobs/': ['ls', 'jobs/', {}],
    'count --prefix=jobs/': ['count', 'jobs/', {}],
    'watch jobs/ --prefix': ['watch', 'jobs/', {}],
    'export --prefix jobs/ file': ['export', 'jobs/', 'file', {}],
    'cp a/ b/ --prefix': ['copy', 'a/', 'b/', {}],
    'archive log jobs/ --prefix': ['archive log', 'jobs/', {}],
    'import file --prefix app/': ['import', 'file', { prefix: 'app/' }],
    'txn {}': ['transaction', '{}', {}],
    'snapshot --json save file': ['backup', 'file', { json: true }],
    'snapshot status file': ['backup verify', 'file', {}],
    'member list': ['members', {}],
    'member remove list': ['members remove', 'list', {}],
    'endpoint health': ['health', {}],
    'user list': ['user', {}],
    'put user list': ['put', 'user', 'list', {}],
  }
  for (const [line, expected] of Object.entries(accepted))
    it(`accepts ${line}`, async () => assert.deepEqual(await parse(line), expected))

  const refused: Record<string, RegExp> = {
    'get a --endpoint h:1': /^balsa: unknown option --endpoint; did you mean --endpoints\?\n$/,
    '--endpoint h:1 get a': /did you mean --endpoints\?/,
    'get a --rev 2': /did you mean --revision\?/,
    'watch a --rev=2': /did you mean --from-revision\?/,
    'cluster start --node 3': /did you mean --nodes\?/,
    'get a --prefix --keys-only': /use `balsa ls`/,
    'put a -x': /unknown option -x\n.*after "--"/,
    'get a --time-out 2s': /did you mean --timeout\?/,
    'restore a --moment 7': /unknown option --moment/,
    'auth refuse-old-tokens': /refuse-old-tokens/,
    'cluster stop': /Ctrl-C/,
    'lease grant 60': /--ttl/,
    'delete a --prefix b': /exactly one prefix/,
    'delete --prefix a b': /exactly one prefix/,
    'delete --prefix=a b': /--prefix/,
    'delete "" --prefix': /--all/,
    'delete --prefix': /requires a value/,
    'delete a --prefix --all': /--all/,
    'export file --prefix jobs/': /first argument/,
  }
  for (const [line, message] of Object.entries(refused)) {
    it(`refuses ${line}`, async () => {
      const world = fakeWorld()
      assert.equal(await world.run(...splitWords(line)), 2)
      assert.match(world.stderr.text, message)
      assert.deepEqual(world.connections, [])
    })
  }

  it('prints the version', async () => assert.match((await balsaIn(fakeWorld(), 'version')).text, /1\.2\.3/))
})

describe('with a node', () => {
  let node: LiveNode
  const run = (line: string) =>
    balsa('--endpoints', `http://${node.clientAddress}`, '--timeout', '1m', ...line.split(' '))

  before(async () => {
    node = await startLiveNode()
    await allFeatures([node])
  })
  after(() => node.stop())

  it('suggests --prefix only for a missing key that other keys start with', async () => {
    assert.equal((await run('put jobs/1 a')).exitCode, 0)
    for (const command of ['get', 'delete']) {
      const { exitCode, text, errors } = await run(`${command} jobs/`)
      assert.deepEqual([exitCode, text], [1, ''])
      assert.match(errors, /add --prefix/)
      assert.doesNotMatch((await run(`${command} other/`)).errors, /--prefix/)
      assert.equal((await run(`${command} jobs/ --json`)).errors, '')
    }
  })

  it('keeps internal names out of errors', async () => {
    for (const line of ['put a 1 a 2', 'user delete nobody']) {
      const { exitCode, errors } = await run(line)
      assert.equal(exitCode, 2, errors)
      assert.doesNotMatch(errors, /putMany|changeAccessControl/)
    }
    assert.equal(
      (await run('lock l -- ./missing')).errors,
      'balsa: cannot run ./missing: command not found\n',
    )
  })

  it('shows whether access control is on', async () => {
    assert.equal((await run('auth status')).text, 'access control is off\n')
    for (const line of ['user add root pw', 'user grant root root', 'user add ada pw', 'auth enable'])
      assert.equal((await run(line)).exitCode, 0)
    for (const user of ['root', 'ada'])
      assert.equal((await run(`auth status --json --user ${user}:pw`)).text, '{"enabled":true}\n')
  })
})

describe('error messages', () => {
  const thrownBy = (run: () => unknown): Promise<Error> =>
    new Promise((resolve) => resolve(run())).then(
      () => assert.fail('it succeeded'),
      (error: Error) => error,
    )
  const shown = async (run: () => unknown): Promise<string> => explain(await thrownBy(run)).message

  it("name commands instead of the library's methods, and keep the user's text", async () => {
    const tooLarge = (method: string, subject: unknown) => () =>
      promiseOf(method, subject, (_, reject) => reject(new InvalidArgumentError('too large')))
    assert.equal(await shown(tooLarge('deleteRange', undefined)), 'too large')
    assert.equal(
      await shown(tooLarge('putMany', ['a: putMany', 'b', 'c'])),
      'put "a: putMany" and 2 more: too large',
    )
  })

  it("name flags instead of the library's options", async () => {
    assert.equal(
      await shown(() => dialTls({ ca: resolve('/missing/ca.crt') })),
      `--tls-ca ${resolve('/missing/ca.crt')} cannot be read: no such file or directory`,
    )
  })

  it('word system errors plainly, and name the file once', async () => {
    const path = resolve('/missing/a')
    const read = (): unknown => readFileSync(path)
    assert.equal(await shown(read), `${path}: no such file or directory`)
    const cause = await thrownBy(read)
    const wrapped = new UsageError(`${path} cannot be read: ${cause.message}. Check it`, { cause })
    assert.equal(explain(wrapped).message, `${path} cannot be read: no such file or directory. Check it`)
  })
})
