// Passes each operand and option of each command as an unset shell variable would.
import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { Command } from 'commander'
import { MAY_BE_EMPTY } from '../../src/cli/empty-arguments.ts'
import { fullNameOf } from '../../src/cli/examples.ts'
import { COMMANDS } from '../../src/cli/program.ts'
import { addCommands, newProgram, run } from '../../src/cli/run.ts'
import { BalsaClient } from '../../src/index.ts'
import { allFeatures, type LiveNode, startLiveNode } from '../support/live-cluster.ts'
import { balsa } from './support/balsa.ts'
import { fakeWorld } from './support/fake-context.ts'

function commandsUnder(parent: Command): Command[] {
  return parent.commands.flatMap((command) => [command, ...commandsUnder(command)])
}

/** Yields the name of each operand and option, with arguments in which it is empty. */
function* emptyArgumentsOf(command: Command): Generator<[name: string, args: string[]]> {
  const operands = command.registeredArguments.map(() => '1')
  for (const [i, operand] of command.registeredArguments.entries())
    yield [operand.name(), operands.with(i, '')]
  for (let owner: Command | null = command; owner !== null; owner = owner.parent) {
    for (const { long = '' } of owner.options.filter(({ required, optional }) => required || optional)) {
      yield [long, [long, '']]
      yield [long, [`${long}=`]]
    }
  }
}

describe('an empty argument', () => {
  it('is refused before the command runs, unless it is a listed exception', async () => {
    const { context } = fakeWorld()
    const program = newProgram(context)
    await addCommands(program, { context, exitCode: 0 }, COMMANDS)
    const commands = commandsUnder(program)
    for (const command of commands) command.action(() => {})
    const accepted = new Set<string>()
    for (const command of commands.filter((each) => !['serve', 'init'].includes(fullNameOf(each)))) {
      const path = fullNameOf(command).split(' ')
      for (const alias of [command.name(), ...command.aliases()]) {
        for (const [name, args] of emptyArgumentsOf(command)) {
          const world = fakeWorld()
          const exitCode = await run([...path.with(-1, alias), ...args], world.context, {}, program)
          const isRefused = exitCode === 2 && world.stderr.text.replace('>', '').includes(`${name} is empty`)
          if (!isRefused) accepted.add(`${path.join(' ')}: ${name}`)
        }
      }
    }
    const listed = Object.entries(MAY_BE_EMPTY).flatMap(([path, names]) =>
      names.map((name) => `${path}: ${name}`),
    )
    assert.deepEqual([...accepted].sort(), listed.sort())
  })
})

describe('an empty argument of a command that deletes or grants', () => {
  let node: LiveNode
  let client: BalsaClient
  const runLine = (line: string) =>
    balsa(
      '--endpoints',
      node.clientAddress,
      '--timeout',
      '1m',
      ...line.split(' ').map((word) => word.replace('$UNSET', '')),
    )
  const state = () => Promise.all([client.scan({}).toArray(), client.accessControl()])

  before(async () => {
    await allFeatures([(node = await startLiveNode())])
    client = new BalsaClient({ endpoints: [node.clientAddress], timeoutMs: 60_000 })
    await client.put('a/1', '1')
    await client.changeAccessControl({ action: 'addRole', role: 'web' })
    const settings = { url: 'https://issuer.invalid', audience: 'balsa', jwks: '{"keys":[{"kty":"OKP"}]}' }
    await client.changeAccessControl({ action: 'setIssuer', issuer: 'idp', ...settings })
  })
  after(async () => {
    await client.close()
    await node.stop()
  })

  for (const line of [
    'put b 1 $UNSET 2',
    'delete --prefix $UNSET',
    'delete $UNSET --prefix --batches',
    'delete --hex --prefix $UNSET\n',
    'delete --base64 --prefix $UNSET==',
    'copy $UNSET b/',
    'move $UNSET b/',
    'move a/ $UNSET',
    'role grant web read $UNSET',
    'role grant web read $UNSET $UNSET',
    'role grant web read $UNSET --prefix',
    'role grant web read $UNSET z',
    'role grant web read --prefix',
    'role grant web read a --all',
    'issuer bind idp --role web --claim-prefix sub=$UNSET',
    'issuer bind idp --role web --claim a=b --claim-prefix sub=$UNSET',
    'issuer bind idp --role web --claim branch=$UNSET',
    'issuer bind idp --role web --claim-prefix sub=repo:$UNSET',
    'quota set $UNSET --keys 100',
    'quota set --keys 100',
    'quota set --hex $UNSET\n --keys 100',
    'quota set a/ --all --keys 100',
    'clients kill $UNSET',
  ]) {
    it(`changes nothing: ${line.trim()}`, async () => {
      const expected = await state()
      assert.equal((await runLine(line)).exitCode, 2)
      assert.deepEqual(await state(), expected)
    })
  }

  it('causes a warning if it narrows a binding', async () => {
    const { exitCode, errors } = await runLine('issuer bind idp --role web --claim a=b --claim branch=$UNSET')
    assert.equal(exitCode, 0)
    assert.match(errors, /warning: .* is empty/)
  })

  it('neither sets nor removes the quota on all keys', async () => {
    assert.match((await runLine('quota set --all --keys 100')).text, /quota on all keys/)
    assert.equal((await runLine('quota rm $UNSET')).exitCode, 2)
    assert.match((await runLine('quota rm --all')).text, /Removed the quota on all keys/)
  })

  it('is not needed to grant all keys', async () => {
    await runLine('role add admin')
    assert.equal((await runLine('role grant admin write --all')).errors, '')
    assert.match((await runLine('role')).text, /admin +write +all/)
    await runLine('role revoke admin --all')
    assert.match((await runLine('role')).text, /admin +none/)
  })

  it('is passed on to a command that runs under a lock', async () => {
    const command = [process.execPath, '-e', 'process.exit(process.argv[1] === "" ? 9 : 0)', '']
    assert.equal(
      (await balsa('--endpoints', node.clientAddress, 'lock', 'job', '--', ...command)).exitCode,
      9,
    )
  })
})
